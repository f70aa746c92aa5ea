/**
 * A simulated machine with an embedded backend and its clients. Time passes only when the test
 * advances it.
 */
import { hostSha256 } from "../../../src/host/digest.ts";

import type { Bytes } from "../../../src/base/bytes.ts";
import { prng } from "../../../src/base/prng.ts";
import type { Keyspace } from "../../../src/contract/keyspace.ts";
import { ConnectionState } from "../../../src/contract/connection-state.ts";
import type { CommitmentLayer, OnCommitment } from "../../../src/contract/layer.ts";
import { procedureSet } from "../../../src/contract/procedure.ts";
import type { Driver } from "../../../src/store/driver/api.ts";
import { embeddedKeyspace, FILE_GUARANTEE } from "../../../src/backends/embedded/embedded.ts";
import { openSession } from "../../../src/mechanisms/membership/session/session.ts";
import { allProcedures } from "../../../src/mechanisms/procedures.ts";
import { Machine } from "../durability/machine.ts";

export class SimMachine extends Machine {
  /** Starts the backend. `more` lists extra procedures to register. */
  async start(
    more: typeof allProcedures = [],
    segmentBytes: number = 64 * 512,
  ): Promise<{ readonly driver: Driver; readonly keyspace: Keyspace }> {
    const { clock } = this;
    const procedures = procedureSet([...allProcedures, ...more]);
    const driver = await this.open({ procedures, segmentBytes });
    const keyspace = embeddedKeyspace({ driver, clock, guarantee: FILE_GUARANTEE });
    return { driver, keyspace };
  }

  /** Returns a new client with its own session, which opens on first use. */
  client(keyspace: Keyspace, service: string, ttlMs = 10_000): OnCommitment {
    const closing = new AbortController();
    let session: ReturnType<typeof openSession> | undefined;
    const commitment: CommitmentLayer = {
      keyspace,
      clock: this.clock,
      entropy: prng(service.length),
      sha256: hostSha256,
      identity: { service, host: "simulated", pid: 1 },
      prefix: "" as Bytes,
      session: () =>
        (session ??= openSession(keyspace, this.clock, { ttlMs, entropy: { u32: () => 0 } })),
      onLost: () => () => {},
      stopping: closing.signal,
      closing: closing.signal,
      trackHandler: () => () => {},
      state: new ConnectionState(),
      keepProcessAlive: () => () => {},
      trackCallback: () => () => {},
      workers: new Set(),
      anySignal: (signals) => {
        const all = signals.filter((each) => each !== undefined);
        return { signal: AbortSignal.any(all), stop: () => {} };
      },
    };
    return { commitment };
  }
}
