/**
 * The advisor's questions, in the order in which it asks them. The id of a question is its flag.
 *
 * `what`, `how`, `who`, `shape`, `failure` and `speed` describe the problem. `undo` says whether
 * lost or repeated work is acceptable. `work` and `runs` show whether the user's database is enough.
 */

const MECHANISMS = {
  selection: "Several compete for one thing: who wins?",
  assignment: "Work or data must be distributed: who handles what?",
  suppression: "A request or message may be repeated: how does it count once?",
  aggregation: "Values are spread over processes: what is the total?",
  agreement: "Several changes must all happen, or all processes need one value",
  ordering: "Events or ids need an order: what came first?",
  membership: "Processes come and go: who is alive?",
  convergence: "Copies are changed separately: how do they become equal?",
};

export type Mechanism = keyof typeof MECHANISMS;

/** The choices of `how` for each mechanism. */
const NEEDS = {
  selection: {
    exclusive: "One at a time works on a thing",
    several: "One at a time, on several things at once",
    readers: "Many may read, or one may write",
    permits: "At most N at a time",
    leader: "One instance leads until it stops",
    reserve: "Seats or stock go to the first buyer, and are sold once",
    offer: "A job is offered to candidates until one accepts",
    line: "Visitors wait in a fair line",
    countdown: "All wait until N things have happened",
    start: "All start together",
    phase: "All start together, and wait until all have finished",
  },
  assignment: {
    jobs: "Any free worker takes the next job",
    cron: "One process runs a job at each planned time",
    partitions: "Workers divide a fixed number of partitions",
    keys: "Requests for a key go to the node that has it",
    disks: "Data is spread over disks, and survives the loss of some",
  },
  suppression: {
    request: "A repeated request or webhook takes effect once",
    send: "A message is sent if and only if my transaction commits",
    receive: "A message that arrives twice is applied once",
    seen: "Items that were seen before are skipped",
  },
  aggregation: {
    rate: "At most N calls in a period",
    count: "One number that all processes change",
    estimate: "Estimates: distinct users, frequent keys, percentiles",
    windows: "Counts or sums for each minute or session",
    query: "One query asks many shards, and merges their results",
  },
  agreement: {
    steps: "Steps run one by one, and are undone if a later one fails",
    participant: "My service receives such steps, and the requests that undo them",
    databases: "Several PostgreSQL databases commit together",
    values: "A few values are read and changed in one step",
    settings: "All processes follow the same settings or flags",
  },
  ordering: {
    events: "Several services read the same events in order",
    gapless: "Numbers without gaps, as on invoices",
    numbers: "Small unique numbers, with gaps",
    ids: "Unique ids that sort by time",
    "short-ids": "The same in 64 bits",
    causality: "Timestamps that put a cause before its effect",
  },
  membership: {
    instances: "Find the live instances of a service",
    online: "Show which users are online",
    calls: "Stop calling a service that is slow or down",
  },
  convergence: {
    editor: "People edit a document together, in an editor that uses Yjs",
    text: "People edit plain text together, and a server orders the edits",
    replicas: "Several servers change the same carts, sets or maps",
    offline: "Devices change data offline, and merge it later",
  },
};

export type Need = { [M in Mechanism]: keyof (typeof NEEDS)[M] }[Mechanism];

/** A value for each question. */
export interface AllAnswers {
  readonly what: Mechanism;
  readonly how: Need;
  readonly who: "process" | "machine" | "machines";
  readonly work: "sql" | "both" | "other";
  readonly undo: "yes" | "no";
  readonly shape: "central" | "ring" | "mesh";
  readonly failure: "wait" | "failover" | "continue";
  readonly speed: "normal" | "high" | "local";
  readonly runs: "postgres" | "redis" | "postgres+redis" | "durable-redis" | "etcd" | "nothing";
}

export type QuestionId = keyof AllAnswers;

/** The answers so far, as they come from flags or a form. */
export type Answers = { readonly [Id in QuestionId]?: string | undefined };

export interface Choice {
  readonly value: string;
  readonly text: string;
  /** For a choice of `how`: the answer to `what` under which it is offered. */
  readonly mechanism?: Mechanism;
}

export interface Question {
  readonly id: QuestionId;
  readonly text: string;
  readonly choices: readonly Choice[];
  /** The value that `advise` assumes without an answer. `what` and `how` have none. */
  readonly assumed?: string;
}

function choicesOf(texts: Readonly<Record<string, string>>): readonly Choice[] {
  return Object.entries(texts).map(([value, text]) => ({ value, text }));
}

function question<Id extends QuestionId>(
  id: Id,
  text: string,
  assumed: AllAnswers[Id],
  choices: Record<AllAnswers[Id], string>,
): Question {
  return { id, text, assumed, choices: choicesOf(choices) };
}

export const QUESTIONS: readonly Question[] = [
  { id: "what", text: "What needs resolving?", choices: choicesOf(MECHANISMS) },
  {
    id: "how",
    text: "How should it be resolved?",
    choices: (Object.keys(NEEDS) as Mechanism[]).flatMap((mechanism) =>
      choicesOf(NEEDS[mechanism]).map((choice) => ({ ...choice, mechanism })),
    ),
  },
  question("work", "What does the work change?", "other", {
    sql: "Only rows of one SQL database, in one short transaction",
    both: "Such rows, but it also calls other systems or takes long",
    other: "Something else: an API, files, or state that has no place yet",
  }),
  question("who", "Who participates?", "machines", {
    process: "One process, also during a deployment",
    machine: "Several processes on one machine",
    machines: "Processes on several machines or in several containers",
  }),
  question("undo", "Can an error be undone?", "no", {
    yes: "Yes: at worst, work is repeated or lost, or a number is off for a while",
    no: "No: a card is charged twice, a seat is sold twice, or data is damaged",
  }),
  question("shape", "What is the shape of the system?", "central", {
    central: "Central: all processes can use one database or server",
    ring: "Ring: each node keeps a share of the keys",
    mesh: "Mesh: equal peers talk to each other",
  }),
  question("failure", "What if the machine with the shared state fails?", "wait", {
    wait: "Work may wait until it is back",
    failover: "Another machine must take over",
    continue: "Every process must go on, even if it is cut off from all others",
  }),
  question("speed", "How fast must it be?", "normal", {
    normal: "Up to hundreds of calls a second, and each may take milliseconds",
    high: "Thousands of calls a second, or many processes wait for one lock",
    local: "A call has no time for a round trip",
  }),
  question("runs", "What do you already run?", "nothing", {
    postgres: "PostgreSQL",
    redis: "Redis or Valkey: managed, replicated, or with default settings",
    "postgres+redis": "Both",
    "durable-redis": "One Redis server with appendfsync always, and no replica",
    etcd: "etcd",
    nothing: "None of these",
  }),
];
