/** The public types of `q.election`. */
export type {
  CampaignOptions,
  ElectionHandle,
  ElectionOptions,
  LeadOptions,
  Leadership,
} from "./election.ts";
