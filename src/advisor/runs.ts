/** Commands that demonstrate a failure: lab scenarios and repository examples. */

export interface Run {
  /** A command with `--unsafe`, which shows the failure. It succeeds without that flag. */
  readonly command: string;
  readonly shows: string;
}

const LAB = {
  "ttl-lock": "A paused holder resumes, and overwrites the work of the next one.",
  bully: "Messages are slow, and two nodes both lead.",
  heartbeats: "A slow process cannot be told from a dead one.",
  "phi-accrual": "A fixed timeout suspects a process that is alive.",
  swim: "One failed probe declares a live member dead.",
  gossip: "A member brings back an entry that another has deleted.",
  saga: "A step arrives after its compensation, and stays.",
  "two-phase-commit": "A participant stops waiting and aborts, while the others commit.",
  "idempotent-producer": "A repeated request takes effect twice.",
  cap: "A node that answers without the others returns an old value.",
  chord: "A node with an old view sends a key to the wrong owner.",
  "total-order": "Two nodes deliver the same messages in different orders.",
  truetime: "Clocks differ, and a later write gets an earlier timestamp.",
  "or-set": "Two replicas have the same updates and different sets.",
  ot: "An edit that is not transformed deletes the wrong character.",
};

const EXAMPLES = {
  ticketing: "Buyers read and then write, and seats are sold twice.",
  rides: "Requests read and then write, and two cars come for one rider.",
  payments: "Requests are repeated, and customers pay twice.",
  orders: "Steps are repeated or late, and customers pay twice or pay for nothing.",
  scheduler: "Each process has its own schedules, and tasks run several times.",
  crawler: "Without a key and an exact check, sites are flooded and pages are stored twice.",
  "sharded-store": "Owners do not check requests, and clients read old values.",
  chunks: "Disks fail, and clients read replicas that have missed writes.",
  clicks: "A consumer counts in memory, and loses clicks when it restarts.",
  search: "Shards are missing, and the result looks complete.",
  cart: "The last writer wins, and items disappear from carts.",
  document: "Each server saves its own copy, and edits are lost.",
};

export type RunName = keyof typeof LAB | keyof typeof EXAMPLES;

export function runOf(name: RunName): Run {
  if (name in LAB)
    return { command: `quorate lab ${name} --unsafe`, shows: LAB[name as keyof typeof LAB] };
  return {
    command: `npm run example -- ${name} --unsafe`,
    shows: `${EXAMPLES[name as keyof typeof EXAMPLES]} Run it in a clone of the repository.`,
  };
}
