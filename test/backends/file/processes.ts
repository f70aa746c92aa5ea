/**
 * Manages the child processes of the kill test, and checks mutual exclusion under their shared
 * lock.
 */
import assert from "node:assert/strict";
import { fork, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { guard } from "../../../src/sdk/index.ts";
import { until } from "../../support/until.ts";
import type { FromMember, ToMember } from "./messages.ts";

export class Member {
  readonly name: string;
  readonly child: ChildProcess;
  readonly acknowledged = new Set<number>();
  /** The fencing token of the member's private lock. 0 until the lock is acquired. */
  token = 0;
  /** The highest token of any private lock when this member started. */
  readonly floor: number;
  slowestMs = 0;
  ended: (FromMember & { readonly kind: "ended" }) | undefined;
  readonly exited: Promise<number | null>;

  constructor(name: string, child: ChildProcess, floor: number) {
    this.floor = floor;
    this.name = name;
    this.child = child;
    this.exited = once(child, "exit").then(([code]) => code as number | null);
  }

  get pid(): number {
    return this.child.pid ?? assert.fail(`${this.name} did not start`);
  }

  send(message: ToMember): void {
    // The process may already have been killed.
    if (this.child.connected) this.child.send(message, () => {});
  }
}

export class ProcessGroup {
  readonly directory: string;
  readonly #ttlMs: number;
  readonly alive = new Set<Member>();
  /** The member that is in the critical section. */
  inside: Member | undefined;
  readonly #overtaken = new Map<Member, Member>();
  readonly faults: string[] = [];
  /** The number of times that a member entered the critical section. */
  entered = 0;
  readonly #resource = guard("resource");
  #count = 0;
  #highest = 0;

  constructor(directory: string, ttlMs: number) {
    this.directory = directory;
    this.#ttlMs = ttlMs;
  }

  add(): Member {
    const name = `m${this.#count++}`;
    const args = [this.directory, name, String(this.#ttlMs)];
    const member = new Member(
      name,
      fork(join(import.meta.dirname, "member.js"), args),
      this.#highest,
    );
    this.alive.add(member);
    member.child.on("message", (message: FromMember) => this.#handleMessage(member, message));
    return member;
  }

  /** Kills `member` and waits for it to exit. */
  async kill(member: Member): Promise<void> {
    this.alive.delete(member);
    member.child.kill("SIGKILL");
    await member.exited;
    if (this.inside === member) this.inside = undefined;
  }

  /** Returns the member that serves the directory, according to `holder.json`. */
  async serving(): Promise<Member> {
    const found = (): Member | undefined => {
      const pid = holderPid(this.directory);
      return [...this.alive].find((member) => member.pid === pid);
    };
    return await until(found, () => "no member serves the directory");
  }

  /** Waits until each member has had `count` more commands acknowledged. */
  async progress(count: number): Promise<void> {
    const goals = [...this.alive].map((member) => [member, member.acknowledged.size + count]);
    for (const [member, goal] of goals as [Member, number][]) {
      const hasProgressed = (): boolean => {
        assert.equal(member.child.exitCode, null, `${member.name} exited`);
        return member.token > 0 && member.acknowledged.size >= goal;
      };
      await until(hasProgressed, () => `${member.name} makes no progress`);
    }
  }

  #handleMessage(member: Member, message: FromMember): void {
    switch (message.kind) {
      case "held":
        member.token = message.token;
        this.#highest = Math.max(this.#highest, message.token);
        return;
      case "done":
        member.acknowledged.add(message.number);
        member.slowestMs = Math.max(member.slowestMs, message.tookMs);
        return;
      case "ended":
        member.ended = message;
        return;
      case "enter":
        // Ignore a message that was in flight when its sender was killed.
        if (!this.alive.has(member)) return;
        // If another member is still in the critical section, it must report a lost lock when it
        // leaves.
        if (this.inside !== undefined) this.#overtaken.set(this.inside, member);
        try {
          this.#resource.admit(message.token, member.name);
        } catch {
          // The token is stale, so this member must report a lost lock when it leaves.
          this.#overtaken.set(member, member);
        }
        this.inside = member;
        this.entered++;
        return member.send({ kind: "go", id: message.id });
      case "leave":
        if (this.#overtaken.has(member) && !message.lost)
          this.faults.push(
            `${this.#overtaken.get(member)?.name} entered while ${member.name} was inside`,
          );
        this.#overtaken.delete(member);
        if (this.inside === member) this.inside = undefined;
        return member.send({ kind: "go", id: message.id });
    }
  }
}

export function holderPid(directory: string): number {
  try {
    const read = JSON.parse(readFileSync(join(directory, "holder.json"), "utf8")) as {
      readonly pid: number;
    };
    return read.pid;
  } catch {
    return 0;
  }
}
