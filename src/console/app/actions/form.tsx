/** Makes the fields of a form from a method's JSON Schema, and reads the input back from them. */
import { words } from "../format.ts";
import type { Method, Schema } from "../messages.ts";
import { type Fields, labelOfField } from "../ui/value.tsx";
import type { Action } from "./action.ts";

export interface Field {
  readonly name: string;
  readonly schema: Schema;
  readonly isRequired: boolean;
  readonly initial: unknown;
}

const OF_ONE_ITEM = ["id", "payload", "key", "tenant", "ifMatch"];

/** The fields that a person must or may fill in, because the page does not know them. */
export function openFields({
  method: { input },
  given = {},
  initial,
  ids,
}: Action): readonly Field[] {
  const known = [
    "name",
    "client",
    ...Object.keys(given),
    ...(ids === undefined ? [] : OF_ONE_ITEM),
  ];
  return Object.entries(input.properties ?? {})
    .filter(([name]) => !known.includes(name))
    .map(([name, schema]) => ({
      name,
      schema,
      initial: initial?.[name],
      // An empty field is not sent, so emptying it would silently keep the stored value.
      isRequired: input.required?.includes(name) === true || initial?.[name] !== undefined,
    }));
}

/** The main fields come first. If there are many others, they are folded away. */
export function FormFields({
  fields,
  method,
}: {
  readonly fields: readonly Field[];
  readonly method: Method;
}) {
  const isMain = ({ name, isRequired }: Field) => isRequired || method.positional?.includes(name);
  const input = (field: Field) => <Input key={field.name} {...field} />;
  const others = fields.filter((field) => !isMain(field)).map(input);
  return (
    <>
      {fields.filter(isMain).map(input)}
      {others.length <= 4 ? (
        others
      ) : (
        <details onInvalid={({ currentTarget }) => (currentTarget.open = true)}>
          <summary>Options</summary>
          <div className="stack">{others}</div>
        </details>
      )}
    </>
  );
}

function Input({ name, schema, isRequired, initial }: Field) {
  const { type, format, minimum, maximum, description } = schema;
  const text = type === "string" ? (initial as string) : JSON.stringify(initial, undefined, 2);
  const common = { name, required: isRequired, defaultValue: text };
  const choices = schema.enum ?? (type === "boolean" ? ["true", "false"] : undefined);
  const isNumber = type === "integer" || type === "number";
  const unit = name.endsWith("Ms") ? "in ms" : format === "date-time" ? "local time" : "";
  const isJson = choices === undefined && !isNumber && type !== "string";
  const notes = [unit, isJson && "JSON", !isRequired && "optional"].filter(Boolean).join(", ");
  return (
    <label className="field">
      <span>
        {labelOfField(name)} <small>{notes}</small>
      </span>
      {choices !== undefined ? (
        <select {...common}>
          <option />
          {choices.map((choice) => (
            <option key={choice} value={choice}>
              {words(String(choice))}
            </option>
          ))}
        </select>
      ) : isNumber ? (
        <input {...common} type="number" min={minimum} max={maximum} step="any" />
      ) : isJson ? (
        <textarea
          {...common}
          rows={initial === undefined ? 3 : 10}
          spellCheck={false}
          onInput={checkJson}
        />
      ) : /[\r\n]/.test(text) ? (
        <textarea {...common} rows={3} spellCheck={false} />
      ) : format === "date-time" ? (
        <input {...common} type="datetime-local" step={1} />
      ) : (
        <input {...common} autoComplete="off" />
      )}
      {description !== undefined && <small>{description}</small>}
    </label>
  );
}

function checkJson({ currentTarget: area }: { readonly currentTarget: HTMLTextAreaElement }): void {
  try {
    if (area.value !== "") JSON.parse(area.value);
    area.setCustomValidity("");
  } catch {
    area.setCustomValidity('Enter JSON, such as {"id": 7} or "text".');
  }
}

/** Returns the values of a valid form. Empty fields are left out. */
export function readForm(form: HTMLFormElement, fields: readonly Field[]): Fields {
  const data = new FormData(form);
  const entries = fields.flatMap(({ name, initial, schema: { type, format } }) => {
    const text = data.get(name);
    if (typeof text !== "string" || text === "") return [];
    // A text area turns each line break into "\n".
    if (type === "string" && text === (initial as string | undefined)?.replace(/\r\n?/g, "\n"))
      return [[name, initial]];
    if (format === "date-time") return [[name, new Date(text).toISOString()]];
    if (type === "integer" || type === "number") return [[name, Number(text)]];
    return [[name, type === "string" ? text : JSON.parse(text)]];
  });
  return Object.fromEntries(entries);
}
