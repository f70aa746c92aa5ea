/**
 * Stands in for the DNS of Kubernetes, in a process that is started with `--import`. The pod
 * `NAME-N` has the address 127.0.0.(10 + N). A Service leads to the first pod.
 */
import dns from "node:dns";

const { lookup } = dns;
Object.assign(dns, {
  lookup: (name: string, ...rest: readonly unknown[]): unknown => {
    const ordinal = Number(/^quorate-(\d)\.quorate-members\./.exec(name)?.[1] ?? 0);
    const host = name.endsWith(".default.svc") ? `127.0.0.${10 + ordinal}` : name;
    return Reflect.apply(lookup, dns, [host, ...rest]);
  },
});
