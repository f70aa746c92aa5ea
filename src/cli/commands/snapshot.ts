/**
 * `quorate snapshot save|inspect|restore` manages backups of a running server or of a closed data
 * directory.
 */
import { redactUrl } from "../../sdk/address.ts";
import type { Context } from "../context.ts";
import { EXIT, type ExitCode } from "../exit-codes.ts";
import type { Flags } from "../flags.ts";
import { table } from "../output.ts";
import { serversOf } from "../servers.ts";
import {
  downloadSnapshot,
  inspectSnapshot,
  restoreSnapshot,
  saveSnapshot,
  type SnapshotInfo,
} from "../snapshot-store.ts";

export async function save(
  context: Context,
  [file = ""]: readonly string[],
  flags: Flags,
): Promise<ExitCode> {
  // Ignore QUORATE_DATA_DIR. Without `--data-dir`, the snapshot is downloaded from the server.
  const directory = flags.text("data-dir");
  const remedy = "Give --url quorate://HOST:PORT, or --data-dir DIR for a stopped server.";
  const allowsStale = flags.on("allow-stale");
  const info =
    directory === undefined
      ? await downloadSnapshot(await serversOf(context, remedy), file, allowsStale)
      : await saveSnapshot(directory, file, allowsStale);
  return await print(context, `saved ${directory ?? redactUrl(context.url)} to ${file}`, info);
}

export async function inspect(context: Context, [file = ""]: readonly string[]): Promise<ExitCode> {
  return await print(context, `${file} is intact`, await inspectSnapshot(file));
}

export async function restore(
  context: Context,
  [file = ""]: readonly string[],
  flags: Flags,
): Promise<ExitCode> {
  // Ignore QUORATE_DATA_DIR. The user must name the new directory explicitly.
  const directory = flags.text("data-dir") ?? "";
  return await print(
    context,
    `restored ${file} to ${directory}`,
    await restoreSnapshot(file, directory),
  );
}

async function print(context: Context, headline: string, info: SnapshotInfo): Promise<ExitCode> {
  if (context.terminal.format === "json") {
    context.terminal.json(info);
    return EXIT.ok;
  }
  const rows = [
    ["revision", `${info.revision}, compacted to ${info.compactRevision}`],
    ["log", `index ${info.index}, term ${info.term}`],
    ["time", new Date(info.time).toISOString()],
    ["keys", String(info.keys)],
    ["leases", String(info.leases)],
    ["bytes", String(info.bytes)],
  ];
  context.terminal.line(headline);
  context.terminal.line(await table(["", ""], rows));
  return EXIT.ok;
}
