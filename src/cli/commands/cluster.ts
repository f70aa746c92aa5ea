/**
 * `quorate cluster` shows and changes the members and the leader of a cluster.
 *
 * The user identifies a member by its name, its hexadecimal id, or one of its URLs.
 */
import { urlOf } from "../../backends/remote/endpoints.ts";
import { fail, QuorateError } from "../../base/errors.ts";
import type { ClusterResponse, ClusterCommand, ClusterMember } from "../../contract/cluster.ts";
import type { StatusResponse } from "../../contract/requests.ts";
import { memberUrls, sendMemberCommand } from "../../backends/remote/administration.ts";
import { connect } from "../../sdk/index.ts";
import type { Context, CommandHandler } from "../context.ts";
import { EXIT, type ExitCode } from "../exit-codes.ts";
import { serversOf } from "../servers.ts";

/** The timeout of a status request to one member. */
const STATUS_TIMEOUT_MS = 2_000;

export async function members(context: Context): Promise<ExitCode> {
  const reply = await sendCommand(context, { kind: "list" });
  return print(context, reply);
}

export const add: CommandHandler = async (context, [urls = ""], flags) => {
  const peerUrls = urls.split(",");
  const name = flags.text("name") ?? "";
  const reply = await sendCommand(context, {
    kind: "add",
    name,
    peerUrls,
    learner: flags.on("learner"),
  });
  const { terminal } = context;
  if (terminal.format === "json") return print(context, reply);
  terminal.line(`member ${formatId(reply.added)} added at ${peerUrls.join(",")}`);
  terminal.line(
    "Start it now: quorate serve --peer-listen HOST:PORT --join URL, or quorate etcd --initial-cluster-state existing",
  );
  return EXIT.ok;
};

export const promote: CommandHandler = async (context, [member = ""]) => {
  const id = await resolveMemberId(context, member);
  try {
    return print(context, await sendCommand(context, { kind: "promote", id }));
  } catch (error) {
    if (!QuorateError.is(error, "CONTENTION")) throw error;
    context.terminal.note(`not yet: ${error.failure.what}`);
    if (context.terminal.format === "json") context.terminal.json({ promoted: false });
    return EXIT.no;
  }
};

export const remove: CommandHandler = async (context, [member = ""]) => {
  const id = await resolveMemberId(context, member);
  return print(context, await sendCommand(context, { kind: "remove", id }));
};

export const transfer: CommandHandler = async (context, [member = ""]) => {
  const to = await resolveMemberId(context, member);
  return print(context, await sendCommand(context, { kind: "transfer", to }));
};

/** Prints each member's status. Exits with 1 if there is no leader or a member does not respond. */
export async function status(context: Context): Promise<ExitCode> {
  const { rows, hasLeader } = await fetchRows(context);
  const { terminal } = context;
  const last = Math.max(0, ...rows.map(({ applied }) => applied ?? 0));
  if (terminal.format === "json") terminal.json({ members: rows });
  else {
    terminal.line(columns(["member", "id", "role", "term", "applied", "behind", "alarms", "at"]));
    for (const { name, id, role, term, applied, alarms, clientUrls } of rows) {
      const behind = applied === undefined ? "" : String(last - applied);
      const cells = [
        name || "-",
        id || "-",
        role,
        String(term ?? ""),
        String(applied ?? ""),
        behind,
      ];
      cells.push(alarms?.join(",") ?? "");
      terminal.line(columns([...cells, clientUrls.join(",")]));
    }
  }
  const isHealthy = rows.every(({ role }) => role !== "unreachable" && role !== "unstarted");
  return hasLeader && isHealthy && rows.some(({ role }) => role === "leader") ? EXIT.ok : EXIT.no;
}

interface Row {
  /** The member's name, or an empty string if it is unknown. */
  readonly name: string;
  readonly id: string;
  readonly role: "leader" | "follower" | "learner" | "unreachable" | "unstarted";
  readonly term?: number | undefined;
  /** A Quorate server reports its applied index in the status field `commitIndex`. */
  readonly applied?: number | undefined;
  /** If only one member reports `CORRUPT`, that member is being repaired from the others. */
  readonly alarms?: readonly string[] | undefined;
  readonly clientUrls: readonly string[];
}

/**
 * Fetches the status of all members. The member list comes from the leader, or from any member if
 * there is no leader.
 */
async function fetchRows(
  context: Context,
): Promise<{ readonly rows: readonly Row[]; readonly hasLeader: boolean }> {
  try {
    const { members: all, leader } = await sendCommand(context, { kind: "list" });
    const rows = await Promise.all(all.map((member) => fetchRow(context, member, leader)));
    return { rows, hasLeader: true };
  } catch (error) {
    if (!QuorateError.is(error, "NOT_LEADER") && !QuorateError.is(error, "TIMEOUT")) throw error;
    const rows = await fetchRowsWithoutLeader(context);
    if (rows.every(({ role }) => role === "unreachable")) throw error;
    context.terminal.note(`no leader answers: ${error.failure.what}`);
    return { rows, hasLeader: false };
  }
}

/**
 * Fetches the status of all members when the cluster has no leader. Names are omitted, because only
 * a leader knows them reliably. An unreachable member is identified only by its URL.
 */
async function fetchRowsWithoutLeader(context: Context): Promise<readonly Row[]> {
  const servers = await serversOf(context);
  const discovered = await memberUrls({ ...servers, timeoutMs: STATUS_TIMEOUT_MS });
  const given = servers.addresses.flatMap(urlOf);
  const rows = (discovered.length > 0 ? discovered : given).map(async (at): Promise<Row> => {
    const shown = { name: "", clientUrls: [at] };
    const found = await fetchStatus(context, at);
    if (found === undefined) return { ...shown, id: "", role: "unreachable" };
    const { memberId, leader, term, commitIndex: applied, alarms } = found;
    const role = leader === memberId ? "leader" : "follower";
    return { ...shown, id: memberId.toString(16), role, term, applied, alarms };
  });
  const all = await Promise.all(rows);
  const first = ({ id }: Row): number => all.findIndex((each) => each.id === id);
  return all.filter((row, place) => row.id === "" || place === first(row));
}

async function fetchRow(context: Context, member: ClusterMember, leader: number): Promise<Row> {
  const { id, name, clientUrls, learner } = member;
  const shown = { name, id: formatId(id), clientUrls };
  if (name === "") return { ...shown, role: "unstarted" };
  for (const url of clientUrls) {
    const found = await fetchStatus(context, url);
    if (found?.memberId !== BigInt(id)) continue;
    const role = id === leader ? "leader" : learner ? "learner" : "follower";
    const { term, commitIndex: applied, alarms } = found;
    return { ...shown, role, term, applied, alarms };
  }
  return { ...shown, role: "unreachable" };
}

async function fetchStatus(context: Context, url: string): Promise<StatusResponse | undefined> {
  const { tls, interrupt } = context;
  const { credentials } = await serversOf(context);
  const signal = AbortSignal.any([interrupt, AbortSignal.timeout(STATUS_TIMEOUT_MS)]);
  const native = url.replace(/^http/, "quorate");
  try {
    await using q = await connect(native, { tls, credentials, signal });
    return await q.commitment.keyspace.call({ kind: "status" }, { signal });
  } catch (error) {
    if (!QuorateError.is(error)) throw error;
    return undefined;
  }
}

async function sendCommand(context: Context, command: ClusterCommand): Promise<ClusterResponse> {
  const { answer } = await sendMemberCommand(await serversOf(context), command);
  return answer;
}

/** Returns the id of the member with the given name, id or URL. */
async function resolveMemberId(context: Context, word: string): Promise<number> {
  const { members: all } = await sendCommand(context, { kind: "list" });
  const found = all.filter(
    ({ id, name, peerUrls, clientUrls }) =>
      formatId(id) === word.toLowerCase() ||
      name === word ||
      [...peerUrls, ...clientUrls].includes(word),
  );
  const [one, ...more] = found;
  if (one !== undefined && more.length === 0) return one.id;
  throw fail("INVALID", {
    object: `member ${word}`,
    what: one === undefined ? "is not a name, id or URL of a member" : "matches several members",
    remedy: "Give the id of the member. quorate cluster members prints it.",
  });
}

function print(context: Context, { members: all, leader, term }: ClusterResponse): ExitCode {
  const { terminal } = context;
  if (terminal.format === "json") {
    const shown = all.map((each) => ({ ...each, id: formatId(each.id) }));
    terminal.json({ members: shown, leader: formatId(leader), term });
    return EXIT.ok;
  }
  terminal.line(columns(["member", "id", "role", "peers at", "clients at"]));
  for (const { id, name, peerUrls, clientUrls, learner } of all) {
    const role = id === leader ? "leader" : learner ? "learner" : "voter";
    const cells = [name === "" ? "(not started)" : name, formatId(id), role];
    terminal.line(columns([...cells, peerUrls.join(",") || "-", clientUrls.join(",") || "-"]));
  }
  return EXIT.ok;
}

const WIDTHS = [14, 16, 12, 24, 24, 8, 8];

function columns(cells: readonly string[]): string {
  return cells
    .map((cell, at) => cell.padEnd(WIDTHS[at] ?? 0))
    .join(" ")
    .trimEnd();
}

function formatId(id: number): string {
  return id.toString(16);
}
