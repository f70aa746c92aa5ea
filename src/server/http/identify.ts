/** Identifies the caller of an HTTP request by a password, a token or a client certificate. */
import type { Identity } from "../../contract/auth.ts";
import type { Authenticator } from "../../store/service/auth/authenticator.ts";

/** Returns the function that identifies the caller. Throws UNAUTHENTICATED for a wrong password. */
export async function identifier(
  authenticator: Authenticator,
  header: string | undefined,
  peerName: string | undefined,
): Promise<() => Identity> {
  const basic = /^basic (.*)$/i.exec(header ?? "")?.[1];
  if (basic === undefined) return () => authenticator.identify({ token: header, peerName });
  const [user = "", ...password] = Buffer.from(basic, "base64").toString().split(":");
  const known = await authenticator.authenticate(user, password.join(":"));
  return () => (known.kind === "user" ? authenticator.revalidate(known) : known);
}
