/** Asks the server whether an action would be refused, before a person confirms it. */
import { useLive } from "../live.ts";
import type { Result } from "../messages.ts";
import { useSession } from "../session.ts";
import type { Fields } from "../ui/value.tsx";
import type { Action } from "./action.ts";
import { openFields } from "./form.tsx";

/** Of many selected items, this many are checked. */
const ITEMS_CHECKED = 4;

export interface Refusal {
  readonly why: string;
  /** False if some of the selected items may be accepted. */
  readonly isTotal: boolean;
}

/** `input` is what the person has entered, if anything. A check that fails holds up no action. */
export function useRefusal(action: Action, input?: Fields, isOn = true): Refusal | undefined {
  const { subject, method, given, initial, ids = [undefined] } = action;
  const { client } = useSession();
  const fields = openFields(action);
  // The text of a reason decides nothing, so the person need not enter it first.
  const reason = fields.some(({ name }) => name === "reason") ? "check" : undefined;
  const body: Fields = { name: subject.name, reason, ...given, ...(input ?? initial) };
  const isComplete = fields.every(
    ({ name, isRequired }) => !isRequired || body[name] !== undefined,
  );
  const checked =
    isOn && isComplete && method.access === "write" && !method.waits
      ? ids.slice(0, ITEMS_CHECKED)
      : [];
  const path = `${subject.primitive.kind}/${method.name}`;
  const { data = [], problem } = useLive([path, body, checked], (signal) =>
    Promise.all(
      checked.map((id) =>
        client.read<Result>(
          "/check",
          { method: path, input: { id, ifMatch: id && action.etags?.get(id), ...body } },
          signal,
        ),
      ),
    ),
  );
  // A form that nobody has filled in yet is not a mistake.
  const isBlank = input === undefined && fields.length > 0;
  const refused = data.filter((each) => !each.ok && !(isBlank && each["reason"] === "INVALID"));
  const why = problem ? undefined : refused[0]?.why;
  return why === undefined ? undefined : { why, isTotal: refused.length === ids.length };
}
