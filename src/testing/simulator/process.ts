/**
 * A supervised program on a simulated machine. The program is restarted if it is killed or throws a
 * `QuorateError` that a fault can cause. It is done when it returns.
 *
 * Invariant: at most one instance of the program runs at a time. The pending calls of a killed
 * instance never complete.
 */
import { QuorateError } from "../../base/errors.ts";
import type { Machine } from "./machine.ts";
import type { SimNetwork } from "./network.ts";

/** The delay before the supervisor restarts a failed program, in ms. */
const RESTART_DELAY_MS = 500;
/** These errors report a mistake in the program, which a restart would hide. */
const MISTAKES: readonly string[] = ["INVALID", "CONFIG", "GUARANTEE"];

export interface ProcessParts {
  readonly machine: Machine;
  readonly network: SimNetwork;
  /** The machine that runs the supervisor. */
  readonly supervisor: Machine;
  /** Runs the program. Called again after each restart. */
  readonly program: () => Promise<unknown>;
  readonly log: (text: string) => void;
  /** Called if the program throws an error that no fault can cause. */
  readonly onError: (error: unknown) => void;
}

export class SimProcess {
  readonly machine: Machine;
  readonly #parts: ProcessParts;
  #resolveDone: () => void = () => {};
  /** How often the program was started. */
  starts = 0;
  /** Whether the program has returned. */
  isDone = false;
  /** Resolves when the program has returned. */
  readonly done: Promise<void>;

  constructor(parts: ProcessParts) {
    this.#parts = parts;
    this.machine = parts.machine;
    this.done = new Promise((resolve) => {
      this.#resolveDone = resolve;
    });
  }

  get name(): string {
    return this.machine.name;
  }

  start(): void {
    this.machine.in(0, () => this.#run());
  }

  /**
   * Kills the running program. `silent` models a power loss, in which connections are not reset.
   */
  kill(silent: boolean): void {
    const { machine, network } = this.#parts;
    if (!machine.isOn) return;
    machine.turnOff();
    network.machineDown(machine, silent);
  }

  /** Restarts the program if it was killed. */
  restart(): void {
    const { machine, network } = this.#parts;
    if (machine.isOn || this.isDone) return;
    machine.turnOn();
    network.machineUp(machine);
    this.start();
  }

  #run(): void {
    const { incarnation } = this.machine;
    const { program, log } = this.#parts;
    if (++this.starts > 1) log(`restarts (incarnation ${this.starts})`);
    program().then(
      () => incarnation?.isOver === false && this.#returned(),
      (error: unknown) => incarnation?.isOver === false && this.#failed(error),
    );
  }

  #returned(): void {
    this.#parts.log("is done");
    this.isDone = true;
    this.kill(false);
    this.#resolveDone();
  }

  #failed(error: unknown): void {
    const { log, onError, supervisor } = this.#parts;
    if (!QuorateError.is(error) || MISTAKES.includes(error.code)) return onError(error);
    log(`failed: ${error.code} (${error.outcome}) ${error.object}: ${error.failure.what}`);
    this.kill(false);
    supervisor.in(RESTART_DELAY_MS, () => this.restart());
  }
}
