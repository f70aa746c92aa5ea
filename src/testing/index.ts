/** The public API of `quorate/testing`. */
export { virtual } from "./virtual.ts";
export type { Virtual, VirtualOptions, VirtualProcess } from "./virtual.ts";
export type { VirtualClock } from "./virtual-time.ts";
export { simulate } from "./simulate.ts";
export type { Simulated, SimulateOptions } from "./simulate.ts";
export type { Scenario } from "./run.ts";
export { SimulationError } from "./report.ts";
export type { Faults, Incarnation, Process, ProcessOptions, World } from "./world.ts";
export type { Effect, Resource, Writer, Written } from "./simulator/resource.ts";
export type { Ending, Recorder, Invocation } from "./simulator/recorder.ts";
export type { FaultKind } from "./simulator/plan.ts";
export { checkSaga, SagaCheckError } from "./check-saga.ts";
export type { CheckSagaOptions, SagaSetup } from "./check-saga.ts";
export { checkHistory } from "./check-history.ts";
export type { CheckedHistory } from "./check-history.ts";
export type { HistoryEvent } from "./checker/history/history.ts";
