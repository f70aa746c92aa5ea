/** The `Recipe` type, and helpers that add imports and connection code to a recipe's program. */
import type { RunName } from "../runs.ts";

export interface Recipe {
  /** The primitive, function or SQL feature. */
  readonly use: string;
  readonly why: string;
  readonly layer: "none" | "intent" | "commitment" | "layered";
  /** Set if the layer is `layered`. */
  readonly bridge?:
    | "TTL"
    | "compare-and-set"
    | "fencing token"
    | "compensation"
    | "sequence number"
    | undefined;
  /** Who enforces the rule: the primitive or database, the user's code, or both. */
  readonly level: "infrastructure" | "application" | "layered";
  /**
   * The kind of state that the recipe stores, which limits the choice of backend. `holds` are
   * needed only while the processes run. `records` must persist. A `stream` must persist, and grows
   * with the traffic. Each of the other values allows only one backend.
   */
  readonly state: "none" | "mesh" | "sql" | "postgres" | "holds" | "records" | "stream";
  /** Set if it has a backend, but most calls need no round trip. */
  readonly isLocal?: true;
  readonly failure: string;
  readonly run: RunName;
  readonly guide: string;
  /** A whole program. The comment after each `console.log` is its output on an empty store. */
  readonly code: string;
}

const TEMP_NOTE =
  "// Other connections cannot see a temp table. In your service, create a real table in a migration.";

/** Returns a program without the indentation that it has in a recipe, and explains its temp table. */
export function program(text: string): string {
  const code = text.replaceAll(/^ {6}/gm, "").trim();
  return `${code.replace(/^.*create temp table/m, `${TEMP_NOTE}\n$&`)}\n`;
}

/** Moves the imports of `body` to the top, and puts the rest between `open` and `close`. */
function frame(imports: readonly string[], open: string, body: string, close: string): string {
  const lines = program(body).split("\n");
  const own = lines.filter((line) => line.startsWith("import "));
  const rest = lines.slice(own.length).join("\n").trim();
  return [...imports, ...own, "", open, "", rest, "", close, ""].join("\n");
}

const IMPORT_PG = 'import pg from "pg";';
const OPEN_DB = `// Transactions that run at the same time each need a client of their own.
const db = new pg.Client(process.env.DATABASE_URL);
await db.connect();`;

function importQuorate(body: string): string {
  const used = ["define", "JobError", "otServer", "steps"].filter((name) =>
    new RegExp(`\\b${name}[.(]`).test(body),
  );
  return `import { ${["connect", ...used].join(", ")} } from "quorate";`;
}

/** Returns a program in which `body` has a connection `q` to any backend. */
export function withQuorate(body: string): string {
  const open = "const q = await connect(); // reads QUORATE_URL";
  return frame([importQuorate(body)], open, body, "await q.close();");
}

/** Returns a program in which `body` has a PostgreSQL client `db`. */
export function withSql(body: string): string {
  return frame([IMPORT_PG], OPEN_DB, body, "await db.end();");
}

/** Returns a program in which `body` has `q` and `db`, both on the same PostgreSQL database. */
export function withBoth(body: string): string {
  const open = `const q = await connect(process.env.DATABASE_URL);\n${OPEN_DB}`;
  return frame([IMPORT_PG, importQuorate(body)], open, body, "await q.close();\nawait db.end();");
}
