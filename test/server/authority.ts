/**
 * A certificate authority for tests. It uses openssl to generate fresh keys and certificates in
 * each run.
 */
import { execFileSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";

const NEW_KEY = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes"];

/** Paths of a certificate and its key. */
export interface Identity {
  readonly cert: string;
  readonly key: string;
}

export class Authority {
  readonly #directory: string;
  readonly cert: string;

  constructor(directory: string, name = "/CN=authority") {
    mkdirSync(directory);
    this.#directory = directory;
    this.cert = join(directory, "ca.pem");
    const subject = ["-subj", name, "-days", "2"];
    this.#openssl("req", "-x509", ...NEW_KEY, "-keyout", "ca.key", "-out", "ca.pem", ...subject);
    const settings = ["database=index.txt", "crlnumber=number", "default_md=sha256"];
    const signer = ["default_crl_days=1", "certificate=ca.pem", "private_key=ca.key"];
    const text = ["[ca]", "default_ca=d", "[d]", ...settings, ...signer, ""].join("\n");
    writeFileSync(join(directory, "ca.cnf"), text);
    writeFileSync(join(directory, "index.txt"), "");
    writeFileSync(join(directory, "number"), "01\n");
  }

  /**
   * Issues a certificate for `names`. If `days` is negative, the certificate is already expired.
   */
  issue(name: string, names = "DNS:localhost,IP:127.0.0.1", days = 1): Identity {
    const at = (suffix: string): string => `${name}.${suffix}`;
    writeFileSync(join(this.#directory, at("ext")), `subjectAltName=${names}\n`);
    const subject = ["-subj", `/CN=${name}`];
    this.#openssl("req", ...NEW_KEY, "-keyout", at("key"), "-out", at("csr"), ...subject);
    const by = ["-CA", "ca.pem", "-CAkey", "ca.key", "-CAcreateserial"];
    const made = ["-days", String(days), "-extfile", at("ext"), "-out", at("pem")];
    this.#openssl("x509", "-req", "-in", at("csr"), ...by, ...made);
    return { cert: join(this.#directory, at("pem")), key: join(this.#directory, at("key")) };
  }

  /** Certifies `other` as an intermediate CA, and returns the path of that certificate. */
  certify(other: Authority, days = 1): string {
    writeFileSync(join(this.#directory, "sub.ext"), "basicConstraints=CA:true\n");
    const by = ["-CA", "ca.pem", "-CAkey", "ca.key", "-CAcreateserial", "-days", String(days)];
    this.#openssl(
      "x509",
      "-in",
      other.cert,
      ...by,
      "-clrext",
      "-extfile",
      "sub.ext",
      "-out",
      "sub.pem",
    );
    return join(this.#directory, "sub.pem");
  }

  /** Makes the next certificate get the serial number after `hex`. */
  setLastSerial(hex: string): void {
    writeFileSync(join(this.#directory, "ca.srl"), `${hex}\n`);
  }

  /** Revokes `identities` and returns the path of the revocation list. */
  revoke(...identities: readonly Pick<Identity, "cert">[]): string {
    for (const { cert } of identities) this.#openssl("ca", "-config", "ca.cnf", "-revoke", cert);
    this.#openssl("ca", "-config", "ca.cnf", "-gencrl", "-out", "crl.pem");
    return join(this.#directory, "crl.pem");
  }

  /** Writes an expired copy of the revocation list in DER and returns its path. */
  outdatedList(): string {
    const last = ["-crl_lastupdate", "20200101000000Z", "-crl_nextupdate", "20200102000000Z"];
    this.#openssl("ca", "-config", "ca.cnf", "-gencrl", ...last, "-out", "old.pem");
    this.#openssl("crl", "-in", "old.pem", "-outform", "DER", "-out", "old.der");
    return join(this.#directory, "old.der");
  }

  #openssl(...args: readonly string[]): void {
    execFileSync("openssl", args, { cwd: this.#directory, stdio: "pipe" });
  }
}

/** Returns the reason to skip tests that need certificates, or false if they can run. */
export function noOpenssl(): string | false {
  try {
    execFileSync("openssl", ["version"], { stdio: "pipe" });
    return false;
  } catch {
    return "openssl is not installed";
  }
}
