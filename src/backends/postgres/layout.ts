/** The version of the tables and functions. A client works only with its own. */
export const LAYOUT = 2;

/** The SQLSTATE raised if a client of another layout tries to write. */
export const OTHER_LAYOUT = "QR011";

export const RAISE_OTHER_LAYOUT: string = `raise sqlstate '${OTHER_LAYOUT}' using message = 'the schema has layout ${LAYOUT}, which is too new for this release of Quorate';`;

/** Returns a statement that stops a client which was connected before an upgrade. `message` is its JSON. */
export function requireLayoutSql(message: string): string {
  return `if ${message}->>'layout' is distinct from '${LAYOUT}' then ${RAISE_OTHER_LAYOUT} end if;`;
}
