/** Tests the precedence and validation of the settings of `serve`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { QuorateError } from "../base/errors.ts";
import {
  flagOf,
  findMisspeltVariables,
  resolveServeSettings,
  SETTINGS,
  type Sources,
  variableOf,
} from "./settings.ts";

const none: Sources = { flags: {}, environment: {} };
const file = (value: unknown): Sources["file"] => ({ path: "q.json", text: JSON.stringify(value) });

function configErrorOf(sources: Sources): QuorateError {
  try {
    resolveServeSettings(sources);
  } catch (error) {
    if (QuorateError.is(error, "CONFIG")) return error;
    throw error;
  }
  throw new Error("the settings were accepted");
}

test("[CLI-1] settings that are not given have their defaults", () => {
  const settings = resolveServeSettings(none);
  assert.equal(settings.listen, "127.0.0.1:2379");
  assert.equal(settings.dataDir, "./.quorate");
  assert.equal(settings.quotaBytes, undefined);
  assert.equal(settings.insecureBind, false);
});

test("[CLI-1] a flag overrides the environment, and the environment overrides the file", () => {
  const all: Sources = {
    flags: { listen: "127.0.0.1:1" },
    environment: { QUORATE_LISTEN: "127.0.0.1:2", QUORATE_DATA_DIR: "/env" },
    file: file({ listen: "127.0.0.1:3", dataDir: "/file", quotaBytes: 4096 }),
  };
  const settings = resolveServeSettings(all);
  assert.deepEqual(
    [settings.listen, settings.dataDir, settings.quotaBytes],
    ["127.0.0.1:1", "/env", 4096],
  );
});

test("[CLI-3] invalid members, URLs and timeouts are rejected with the expected format", () => {
  for (const [key, given] of [
    ["initialCluster", "m1"],
    ["initialCluster", "m1=a:1"],
    ["initialCluster", ""],
    ["advertise", "a:1"],
    ["peerAdvertise", "http://a"],
    ["peerListen", "http://a:1"],
    ["join", "http://a:1"],
    ["name", "a,b"],
    ["electionMs", "0"],
    ["heartbeatMs", "1s"],
  ] as const)
    assert.match(configErrorOf({ ...none, flags: { [key]: given } }).message, /is not .*Give/, key);
});

test("[CLI-1] every setting parses the same from a flag, a variable and the file", () => {
  const sample: Readonly<Record<string, readonly [string, unknown]>> = {
    listen: ["[::1]:0", "[::1]:0"],
    dataDir: ["./d", "./d"],
    quotaBytes: ["2m", 2_097_152],
    minLeaseTtlS: ["5", 5],
    historyKeep: ["2h", 7200],
    etcdApi: ["1", true],
    pauseDeadlines: ["1", true],
    insecureBind: ["1", true],
    certFile: ["s.pem", "s.pem"],
    keyFile: ["s.key", "s.key"],
    trustedCaFile: ["ca.pem", "ca.pem"],
    clientCertAuth: ["true", true],
    clientCrlFile: ["crl.pem", "crl.pem"],
    authToken: ["simple", "simple"],
    authTokenTtlS: ["60", 60],
    allowOrigins: ["https://a,https://b", ["https://a", "https://b"]],
    basePath: ["/ops", "/ops"],
    backend: ["etcd://a:1", "etcd://a:1"],
    tokenFile: ["tokens.json", "tokens.json"],
    name: ["m1", "m1"],
    advertise: ["http://a:1/,https://[::1]:2", ["http://a:1", "https://[::1]:2"]],
    probeListen: ["127.0.0.1:2381", "127.0.0.1:2381"],
    peerListen: ["127.0.0.1:2380", "127.0.0.1:2380"],
    peerAdvertise: ["http://a:1", ["http://a:1"]],
    initialCluster: [
      "m1=http://a:1,m2=http://b:1,m1=http://c:1/",
      [
        { name: "m1", peerUrls: ["http://a:1", "http://c:1"] },
        { name: "m2", peerUrls: ["http://b:1"] },
      ],
    ],
    initialClusterToken: ["t", "t"],
    join: ["quorate://u:p@a:1", "quorate://u:p@a:1"],
    learner: ["true", true],
    electionMs: ["1000", 1_000],
    heartbeatMs: ["100", 100],
    peerCertFile: ["m.pem", "m.pem"],
    peerKeyFile: ["m.key", "m.key"],
    peerTrustedCaFile: ["ca.pem", "ca.pem"],
    peerCrlFile: ["crl.pem", "crl.pem"],
    peerCertAllowedCn: ["member", "member"],
  };
  for (const { key } of SETTINGS) {
    const [given, wanted] = sample[key] ?? assert.fail(`no sample for ${key}`);
    for (const source of [
      { flags: { [key]: given } },
      { environment: { [variableOf(key)]: given } },
      { file: file({ [key]: given }) },
    ])
      assert.deepEqual(resolveServeSettings({ ...none, ...source })[key], wanted);
  }
});

test("[CLI-2] an unknown key in the file fails with CONFIG and suggests the closest key", () => {
  const error = configErrorOf({ ...none, file: file({ quotaByte: 1 }) });
  assert.match(
    error.message,
    /configuration file q\.json.*unknown key "quotaByte".*Did you mean quotaBytes\?/,
  );
  assert.match(
    configErrorOf({ ...none, file: file({ "data-dirr": "x" }) }).help,
    /Did you mean dataDir\?/,
  );
  assert.match(configErrorOf({ ...none, file: file({ colour: 1 }) }).help, /Known keys: listen, /);
});

test("[CLI-2] a file that is not a JSON object fails with CONFIG", () => {
  assert.match(
    configErrorOf({ ...none, file: { path: "q.json", text: "{" } }).message,
    /is not JSON/,
  );
  assert.match(configErrorOf({ ...none, file: file([1]) }).message, /is not a JSON object/);
});

test("[CLI-2] an error in the file is reported with its line number", () => {
  const messageFor = (lines: readonly string[]): string =>
    configErrorOf({ ...none, file: { path: "q.json", text: lines.join("\n") } }).message;
  const listen = '  "listen": "127.0.0.1:0",';
  assert.match(
    messageFor(["{", listen, '  "quotaBytes": 5,,', "}"]),
    /is not JSON, line 3, column 19: /,
  );
  assert.match(messageFor(["{", listen, '  "quotaBytes": 5']), /is not JSON, line 3, column 18: /);
  assert.match(
    messageFor(["{", listen, '  "quotaByte": 5', "}"]),
    /file q\.json, line 3: has the unk/,
  );
  assert.match(
    messageFor(["{", listen, '  "quotaBytes": {}', "}"]),
    /quotaBytes of q\.json, line 3: /,
  );
});

test("[CLI-2] __proto__ is rejected as an unknown key", () => {
  const text = '{"__proto__": {"listen": "127.0.0.1:9"}}';
  assert.match(
    configErrorOf({ ...none, file: { path: "q.json", text } }).message,
    /unknown key "__proto__"/,
  );
});

test("[CLI-3] the error for an invalid value names its flag, variable or file key", () => {
  const cases: readonly (readonly [Sources, RegExp])[] = [
    [
      { ...none, flags: { quotaBytes: "lots" } },
      /flag --quota-bytes: "lots" is not a number of bytes/,
    ],
    [
      { ...none, environment: { QUORATE_LISTEN: "2379" } },
      /variable QUORATE_LISTEN: "2379" is not HOST:PORT/,
    ],
    [
      { ...none, file: file({ historyKeep: "soon" }) },
      /key historyKeep of q\.json, line 1: "soon" is not a duration/,
    ],
    [{ ...none, file: file({ minLeaseTtlS: -1 }) }, /minLeaseTtlS.*-1 is not a number of seconds/],
    [{ ...none, file: file({ insecureBind: "yes" }) }, /insecureBind.*"yes" is not true or false/],
  ];
  for (const [sources, message] of cases) {
    const error = configErrorOf(sources);
    assert.match(error.message, message);
    assert.equal(error.outcome, "definite");
    assert.notEqual(error.help, "");
  }
});

test("[CLI-3] a misspelt variable is reported, but known and unrelated variables are not", () => {
  const found = findMisspeltVariables({
    QUORATE_LISTN: "x",
    QUORATE_URL: "y",
    QUORATE_SOMETHING_ELSE: "z",
    HOME: "/",
  });
  assert.deepEqual(found, [{ name: "QUORATE_LISTN", suggestion: "QUORATE_LISTEN" }]);
});

test("[CLI-1] flag and variable names are derived from the setting's key", () => {
  assert.equal(flagOf("minLeaseTtlS"), "--min-lease-ttl-s");
  assert.equal(variableOf("minLeaseTtlS"), "QUORATE_MIN_LEASE_TTL_S");
});
