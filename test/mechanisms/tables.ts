/** The parts of the profiles, each by the name of the primitive. */
import { WITHOUT_DESCRIPTOR } from "../sdk/api/reference/introductions.ts";
import { KV_FILLER } from "../store/capacity/fillers.ts";
import type { Profile } from "./profile.ts";
import { PROFILES } from "./profiles.ts";

type Table<Part extends keyof Profile> = Readonly<Record<string, NonNullable<Profile[Part]>>>;

function tableOf<Part extends keyof Profile>(part: Part): Table<Part> {
  return Object.fromEntries(
    Object.entries(PROFILES).flatMap(([name, { [part]: value }]) => (value ? [[name, value]] : [])),
  );
}

export const INTRODUCTIONS: Table<"introduction"> = {
  ...tableOf("introduction"),
  ...WITHOUT_DESCRIPTOR,
};
export const FILLERS: Table<"filler"> = { ...tableOf("filler"), kv: KV_FILLER };
export const SAMPLES: Table<"sample"> = tableOf("sample");
export const SUBJECTS: Table<"subject"> = tableOf("subject");
export const OWNERS: Table<"owner"> = tableOf("owner");
