/** The public types of `q.registry`. */
export type { RegistryDefinition, RegistryOptions } from "./definition.ts";
export type { HealthCheck } from "./health-check.ts";
export type { MemberChange, Registration } from "./registration.ts";
export type { JoinOptions, RegistryHandle, RegistryMemberOptions } from "./registry.ts";
export type { Member, MemberInfo, UnreadableMember } from "./stored-registry.ts";
export type { RegistryExplanation, View } from "./views.ts";
