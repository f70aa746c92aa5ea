/** Identifies the caller of an HTTP request by a password, a token or a client certificate. */
import { QuorateError } from "../../base/errors.ts";
import type { Client } from "../../base/ports/network.ts";
import type { Identity } from "../../contract/auth.ts";
import type { AppOptions } from "../../protocol/app.ts";
import type { Authenticator } from "../../store/service/auth/authenticator.ts";
import type { Sender } from "../grpc/method.ts";

/** Returns the function that identifies the caller. Throws UNAUTHENTICATED for a wrong password. */
export async function identifier(
  authenticator: Authenticator,
  header: string | undefined,
  client: Client | undefined,
): Promise<() => Identity> {
  const peerName = client?.peerName;
  const basic = /^basic (.*)$/i.exec(header ?? "")?.[1];
  if (basic === undefined) return () => authenticator.identify({ token: header, peerName });
  const [user = "", ...password] = Buffer.from(basic, "base64").toString().split(":");
  const known = await authenticator.authenticate(user, password.join(":"), client);
  return () => (known.kind === "user" ? authenticator.revalidate(known) : known);
}

/** Describes the sender of a call of the etcd API. A valid token logs its connection in. */
export function senderOf(
  authenticator: Authenticator,
  client: Client,
  token: string | undefined,
): Sender {
  if (client.isStranger) authenticator.refusal(client, token);
  const requireLogin = (): void => {
    const refused = authenticator.refusal(client, token);
    if (refused !== undefined) throw new QuorateError(refused);
  };
  return { client, requireLogin };
}

/** Wraps the protocol's `grant`, so that a grant logs its connection in. */
export function loggingIn(grant: AppOptions["grant"]): AppOptions["grant"] {
  return async (request, transport) => {
    const granted = await grant(request, transport);
    transport.client?.logIn(granted.user ?? granted.commitment.prefix);
    return granted;
  };
}
