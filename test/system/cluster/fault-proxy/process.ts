/**
 * The fault proxy's process. It executes and acknowledges its parent's commands, and exits with its
 * parent.
 */
import { LinkForwarder } from "../../../../src/cli/up/proxy/forwarder.ts";
import type { LinkReply, LinkCommand } from "./links.ts";

const forwarder = new LinkForwarder();

async function execute(command: LinkCommand): Promise<number> {
  switch (command.kind) {
    case "add":
      return await forwarder.add(command.target, command.port);
    case "rename":
      forwarder.rename(command.called, command.name);
      return 0;
    case "rule":
      for (const ruling of command.rulings) forwarder.rule(ruling);
      return 0;
  }
}

process.on("message", (command: LinkCommand) => {
  void execute(command).then((port) => {
    const reply: LinkReply = { id: command.id, port };
    process.send?.(reply);
  });
});
process.once("disconnect", () => process.exit());
