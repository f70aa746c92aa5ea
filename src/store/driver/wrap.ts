/** Wraps a driver to override some of its methods. */
import type { Driver } from "./api.ts";

/**
 * Returns a driver that delegates to `driver`, except for the properties in `overrides`. `users` is
 * read from `driver` on every access.
 */
export function wrapDriver(driver: Driver, overrides: Partial<Driver>): Driver {
  return {
    label: driver.label,
    get users() {
      return driver.users;
    },
    submit: (request, caller, done, identity) => driver.submit(request, caller, done, identity),
    watch: (request, sink, identity) => driver.watch(request, sink, identity),
    authorize: (operation, identity) => driver.authorize(operation, identity),
    status: () => driver.status(),
    members: () => driver.members(),
    submitMemberCommand: (command, done, identity) =>
      driver.submitMemberCommand(command, done, identity),
    memberState: () => driver.memberState(),
    onMemberState: (listener) => driver.onMemberState(listener),
    onStopped: (listener) => driver.onStopped(listener),
    snapshot: (each) => driver.snapshot(each),
    announce: (url) => driver.announce(url),
    accept: (attach) => driver.accept(attach),
    close: () => driver.close(),
    ...overrides,
  };
}
