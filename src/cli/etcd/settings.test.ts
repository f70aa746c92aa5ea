import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";
import { fc } from "../../../test/support/properties.ts";
import { QuorateError } from "../../base/errors.ts";
import { ETCD_FLAGS, variableOf } from "./flags.ts";
import {
  etcdSettings,
  minLeaseTtlS,
  retentionOf,
  unknownVariables,
  type EtcdSources,
} from "./settings.ts";
import { parseDuration } from "./values.ts";
import { ParseError } from "../setting-values.ts";

function resolve(flags: EtcdSources["flags"] = {}, environment: EtcdSources["environment"] = {}) {
  return etcdSettings({ flags, environment });
}

function errorMessage(
  flags: EtcdSources["flags"],
  environment: EtcdSources["environment"] = {},
): string {
  try {
    resolve(flags, environment);
  } catch (error) {
    assert.ok(QuorateError.is(error, "CONFIG") && error.outcome === "definite");
    return error.message;
  }
  return assert.fail("the settings were accepted");
}

test("[ETCD-F1] the defaults match those of a single-member etcd", () => {
  const settings = resolve();
  assert.deepEqual(settings.listen, { addresses: ["127.0.0.1:2379"], secure: false });
  assert.equal(settings.dataDir, "default.etcd");
  assert.equal(resolve({ name: "m1" }).dataDir, "m1.etcd");
  assert.equal(minLeaseTtlS(settings), 2);
  assert.equal(minLeaseTtlS(resolve({ "election-timeout": "5000" })), 8);
  assert.deepEqual(retentionOf(settings), { historyKeep: 0, historyRevisions: undefined });
});

test("[ETCD-F2] a flag overrides its environment variable, which overrides the default", () => {
  const environment = {
    ETCD_NAME: "variable",
    ETCD_QUOTA_BACKEND_BYTES: "4096",
    ETCD_DATA_DIR: "",
  };
  const settings = resolve({ name: "flag" }, environment);
  assert.equal(settings.name, "flag");
  assert.equal(settings.quotaBytes, 4096);
  assert.equal(settings.dataDir, "flag.etcd");
});

test("[ETCD-F3] flag values are parsed with Go's syntax", () => {
  const urls = "http://localhost:2379,http://[::1]:12379";
  assert.deepEqual(resolve({ "listen-client-urls": urls }).listen.addresses, [
    "127.0.0.1:2379",
    "[::1]:12379",
  ]);
  const files = { "cert-file": "c.pem", "key-file": "k.pem" };
  const secure = { "listen-client-urls": "https://a", ...files };
  assert.deepEqual(resolve(secure).listen, { addresses: ["a:443"], secure: true });
  assert.match(errorMessage({ "listen-client-urls": "https://a" }), /no certificate is configured/);
  assert.deepEqual(resolve({ "advertise-client-urls": "http://a:1/,http://b:2" }).advertise, [
    "http://a:1",
    "http://b:2",
  ]);
  assert.equal(resolve({ "insecure-bind": true }).insecureBind, true);
  assert.equal(resolve({ "insecure-bind": "F" }).insecureBind, false);
  assert.equal(resolve({ "quota-backend-bytes": "0" }).quotaBytes, undefined);
  assert.equal(resolve({ "quota-backend-bytes": "-1" }).quotaBytes, Number.MAX_SAFE_INTEGER);
  const keep = (retention: string, mode = "periodic") =>
    retentionOf(resolve({ "auto-compaction-retention": retention, "auto-compaction-mode": mode }));
  assert.equal(keep("2").historyKeep, 7_200);
  assert.equal(keep("1h30m").historyKeep, 5_400);
  assert.deepEqual(keep("1000", "revision"), { historyKeep: 0, historyRevisions: 1_000 });
  const progress = (every: string) =>
    resolve({ "experimental-watch-progress-notify-interval": every }).watchProgressMs;
  assert.deepEqual(["0s", "20ms", "1s"].map(progress), [undefined, 100, 1_000]);
  for (const [flag, value] of [
    ["election-timeout", "1s"],
    ["listen-client-urls", "127.0.0.1:2379"],
    ["listen-client-urls", "https://a:1,http://b:2"],
    ["auto-compaction-mode", "weekly"],
    ["report-version", "3.5"],
    ["log-level", "loud"],
  ] as const)
    assert.match(
      errorMessage({ [flag]: value }),
      new RegExp(`flag --${flag}: .* is not .*Give`),
      flag,
    );
});

test("[ETCD-F3] a Go duration such as 1h30m parses to the sum of its parts", async () => {
  const units = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000 } as const;
  const part = fc.tuple(
    fc.nat(999),
    fc.constantFrom(...(Object.keys(units) as (keyof typeof units)[])),
  );
  await fc.assert(
    fc.property(fc.array(part, { minLength: 1, maxLength: 4 }), (parts) => {
      const written = parts.map(([count, unit]) => `${count}${unit}`).join("");
      const sum = parts.reduce((total, [count, unit]) => total + count * units[unit], 0);
      assert.equal(parseDuration(written), sum);
      assert.throws(() => parseDuration(`${written}x`), ParseError);
    }),
  );
});

test("[ETCD-F4] rarely used flags of etcd 3.5 are recognized", () => {
  const known = ETCD_FLAGS.map(({ name }) => name);
  for (const name of [
    ...["listen-client-http-urls", "raft-read-timeout", "raft-write-timeout"],
    ...["client-cert-file", "client-key-file", "experimental-snapshot-catchup-entries"],
    ...["experimental-distributed-tracing-address", "proxy-read-timeout"],
  ])
    assert.ok(known.includes(name), name);
});

test("[ETCD-F4] an unsupported flag is rejected with an error that names it, but tuning flags are accepted", () => {
  for (const { name, operand, rule } of ETCD_FLAGS) {
    const other = operand === undefined ? "true" : "something-else";
    if (rule.kind === "ignored") resolve({ [name]: other });
    if (rule.kind !== "only") continue;
    for (const value of rule.values) resolve({ [name]: value }, { [variableOf(name)]: value });
    const wrong = rule.values.includes(other) ? "false" : other;
    assert.match(errorMessage({ [name]: wrong }), new RegExp(`flag --${name}.*has no effect here`));
    assert.match(errorMessage({}, { [variableOf(name)]: wrong }), new RegExp(variableOf(name)));
  }
});

test("[ETCD-F9] inconsistent member names, peer URLs, timeouts and peer TLS flags are rejected", () => {
  const cluster = "m1=http://a:2380,m2=http://b:2380,m1=http://c:2380";
  const advertised = { "initial-advertise-peer-urls": "http://c:2380,http://a:2380" };
  const settings = resolve({ name: "m1", "initial-cluster": cluster, ...advertised });
  assert.deepEqual(settings.initialCluster, [
    { name: "m1", peerUrls: ["http://a:2380", "http://c:2380"] },
    { name: "m2", peerUrls: ["http://b:2380"] },
  ]);
  assert.match(
    errorMessage({ name: "m3", "initial-cluster": cluster }),
    /does not name this member, m3/,
  );
  assert.match(
    errorMessage({ name: "m1", "initial-cluster": cluster }),
    /Give the same URLs in both/,
  );
  assert.match(errorMessage({ "initial-cluster": "m1" }), /m1=http:/);
  resolve({ "initial-cluster": "default=http://127.0.0.1:2380" });
  assert.match(errorMessage({ "election-timeout": "400" }), /five heartbeats/);
  resolve({ "election-timeout": "400", "heartbeat-interval": "80" });
  assert.match(errorMessage({ "listen-peer-urls": "https://a:1" }), /--peer-cert-file/);
  assert.match(errorMessage({ "peer-client-cert-auth": "true" }), /--peer-trusted-ca-file/);
});

test("[ETCD-F5] an ETCD_ variable that matches no flag is reported", () => {
  assert.deepEqual(
    unknownVariables({ ETCD_NAME: "a", ETCD_NAMES: "b", ETCDCTL_API: "3", PATH: "/" }),
    ["ETCD_NAMES"],
  );
});

test("[ETCD-F4] every flag in the help of a real etcd is recognized", (t) => {
  const help = spawnSync("etcd", ["--help"], { encoding: "utf8" });
  if (help.error !== undefined) return t.skip("etcd is not installed");
  const theirs = [...`${help.stdout}${help.stderr}`.matchAll(/^ {2}--([a-z0-9-]+) /gm)];
  assert.ok(theirs.length > 60, `${theirs.length} flags in the help of etcd`);
  const ours = new Set(ETCD_FLAGS.map(({ name }) => name));
  // The proxy flags belong to etcd's v2 API.
  const old = /^proxy-/;
  const missing = theirs.map(([, name = ""]) => name).filter((name) => !ours.has(name));
  assert.deepEqual(
    missing.filter((name) => !old.test(name)),
    [],
  );
});
