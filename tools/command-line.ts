/**
 * Command-line parsing for this repository's scripts. `--help` prints the usage. An invalid
 * argument prints an error and exits with code 2 before any work starts.
 */
import { parseArgs, type ParseArgsConfig } from "node:util";

type Options = NonNullable<ParseArgsConfig["options"]>;
type Parsed<O extends Options, P extends boolean> = ReturnType<
  typeof parseArgs<{ readonly options: O; readonly allowPositionals: P }>
>;

/** Returns the result of `parseArgs`. Exits on `--help` or an invalid argument. */
export function parseCommandLine<const O extends Options, const P extends boolean = false>(
  usage: string,
  options: O,
  allowPositionals?: P,
): Parsed<O, P> {
  if (process.argv.slice(2).some((each) => each === "--help" || each === "-h")) {
    console.log(usage);
    process.exit(0);
  }
  try {
    return parseArgs({ options, allowPositionals: allowPositionals ?? false }) as Parsed<O, P>;
  } catch (error) {
    return exitWithError(`${error instanceof Error ? error.message : String(error)}\n\n${usage}`);
  }
}

/** Parses the value of `--flag`. Exits unless it is a positive integer. */
export function parsePositiveInteger(flag: string, given: string): number {
  if (/^[1-9]\d{0,9}$/.test(given)) return Number(given);
  return exitWithError(`--${flag} must be a positive integer, not ${given}`);
}

export function exitWithError(message: string): never {
  console.error(message);
  process.exit(2);
}
