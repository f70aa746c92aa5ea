/**
 * Connects a member's driver, peer links, forwarder and cluster view. The caller supplies the
 * transport, so real and simulated servers share this code.
 */
import type { Driver } from "../../driver/api.ts";
import type { Self } from "../peers/handshake.ts";
import { Forwarder, type ForwarderOptions } from "../peers/forwarder.ts";
import type { PeerPorts } from "../peers/peer-dial.ts";
import type { PeerLinks } from "../peers/peer-links.ts";
import { Cluster } from "./cluster.ts";

export interface MemberRuntime {
  readonly cluster: Cluster;
  readonly forwarder: Forwarder;
}

/** Starts peer communication for `driver` over `links`. */
export function startMemberRuntime(
  driver: Driver,
  links: PeerLinks,
  self: Omit<Self, "identity">,
  ports: PeerPorts & Pick<ForwarderOptions, "bytesMax">,
): MemberRuntime {
  const { identity } = driver.memberState();
  const { name, clientUrls, peerUrls } = self;
  const { dial, clock, entropy, bytesMax } = ports;
  const forwarder: Forwarder = new Forwarder({
    ...{ dial, clock, entropy, bytesMax },
    self: { ...self, identity },
    leader: () => cluster.leader(),
    runLocally: (message, done) => {
      if (message.kind === "order") cluster.runLocally(message.order, done);
      else driver.submit(message.request, message.caller, done, message.identity);
    },
  });
  const own = { name, clientUrls, peerUrls };
  const isReached = (id: number): boolean => links.stateOf(id).isConnected;
  const cluster: Cluster = new Cluster({ driver, clock, entropy, forwarder, isReached, own });
  links.setRequestHandler({
    submit: (request, caller, done, user) => driver.submit(request, caller, done, user),
    submitCommand: (command, done) => cluster.runLocally(command, done),
  });
  links.begin(identity);
  return { cluster, forwarder };
}
