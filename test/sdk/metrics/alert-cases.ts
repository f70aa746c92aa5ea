/**
 * For each alert: series that must fire it and no other alert, and similar series that must fire
 * none. Values are in promtool's notation, with one sample a minute. A number is constant.
 */
export type Series = Readonly<Record<string, number | string>>;

const queue = 'kind="queue",name="emails"';
const saga = 'kind="saga",name="order"';
const trouble = (labels: string): Series => ({ [`quorate_objects_in_trouble{${labels}}`]: 1 });
const attempts = (retries: number): Series => ({
  [`quorate_attempts_total{${queue},outcome="done"}`]: "0+60x30",
  [`quorate_attempts_total{${queue},outcome="retry"}`]: `0+${retries}x30`,
});
const topic = 'kind="topic",name="orders"';
const lock = 'kind="lock",name="orders/*"';
/** An object with a `slowMs` below the default, and one with a higher one. */
const slow = (labels: string): Series => ({
  [`quorate_slow_wait_seconds{${labels}}`]: 20,
  ...trouble(labels),
});
const patient = (labels: string): Series => ({
  [`quorate_slow_wait_seconds{${labels}}`]: 0,
  [`quorate_longest_wait_seconds{${labels}}`]: 7_200,
});
const consumer = (lag: number | string, slowSeconds: number): Series => ({
  [`quorate_consumer_lag_events{${topic},group="billing"}`]: lag,
  [`quorate_consumer_slow_wait_seconds{${topic},group="billing"}`]: slowSeconds,
});
const flushes = (fast: number): Series => ({
  'quorate_log_flush_seconds_bucket{le="0.064"}': `0+${fast}x30`,
  'quorate_log_flush_seconds_bucket{le="1.024"}': "0+1000x30",
  'quorate_log_flush_seconds_bucket{le="+Inf"}': "0+1000x30",
});

export const ALERT_CASES: Readonly<Record<string, { fires: Series[]; silent: Series[] }>> = {
  QuorateJobsFailed: {
    fires: [{ [`quorate_jobs{${queue},state="failed"}`]: 3, ...trouble(queue) }],
    silent: [{ [`quorate_jobs{${queue},state="delayed"}`]: 3 }],
  },
  QuorateNoWorker: {
    fires: [
      { [`quorate_jobs{${queue},state="ready"}`]: 3, [`quorate_workers{${queue}}`]: 0 },
      { [`quorate_saga_runs{${saga},state="running"}`]: 3, [`quorate_workers{${saga}}`]: 0 },
    ],
    silent: [
      { [`quorate_jobs{${queue},state="ready"}`]: 3, [`quorate_workers{${queue}}`]: 1 },
      { [`quorate_jobs{${queue},state="ready"}`]: 0, [`quorate_workers{${queue}}`]: 0 },
    ],
  },
  QuorateBacklogOld: {
    fires: [slow(queue), slow(saga)],
    silent: [patient(queue), { [`quorate_oldest_job_age_seconds{${queue}}`]: 7_200 }],
  },
  QuorateConsumerBehind: {
    fires: [{ ...consumer("5000-20x30", 1_000), ...slow(topic) }, consumer(3, 1_000)],
    silent: [consumer(5_000, 0)],
  },
  QuorateSagaNeedsAttention: {
    fires: [{ [`quorate_saga_runs{${saga},state="needs-attention"}`]: 1, ...trouble(saga) }],
    silent: [{ [`quorate_saga_runs{${saga},state="waiting"}`]: 1 }],
  },
  QuorateLongWait: {
    fires: [slow(lock)],
    silent: [
      patient(lock),
      { 'quorate_longest_wait_seconds{kind="election",name="poller"}': "0+60x30" },
    ],
  },
  QuorateObjectInTrouble: {
    fires: [trouble('kind="schedule",name="report"')],
    silent: [{ 'quorate_objects_in_trouble{kind="schedule",name="report"}': "0x20 1x10" }],
  },
  QuorateMetricsStale: {
    fires: [{ quorate_objects_age_seconds: "0+60x30" }],
    silent: [{ quorate_objects_age_seconds: 300 }],
  },
  QuorateHandlersFailing: { fires: [attempts(30)], silent: [attempts(10)] },
  QuorateHoldsLost: {
    fires: [{ 'quorate_releases_total{kind="lock",name="a",outcome="lost"}': "0x25 1x5" }],
    silent: [{ 'quorate_releases_total{kind="lock",name="a",outcome="lost"}': "0x5 1x25" }],
  },
  QuorateLimitInOutage: {
    fires: [{ 'quorate_limit_decisions_total{name="api",outcome="outage-admitted"}': "0+9x30" }],
    silent: [{ 'quorate_limit_decisions_total{name="api",outcome="refused"}': "0+9x30" }],
  },
  QuorateBackendUnavailable: {
    fires: [{ quorate_backend_unavailable: 1 }],
    silent: [{ quorate_backend_unavailable: 0 }],
  },
  QuorateServerDown: {
    fires: [{ up: "1x10 0x20", quorate_term: "1x10 stale" }],
    silent: [{ up: 0 }, { up: 1, quorate_term: 1 }],
  },
  QuorateNoLeader: {
    fires: [{ etcd_server_has_leader: 0, quorate_term: 1 }],
    silent: [{ etcd_server_has_leader: 1, quorate_term: 1 }, { etcd_server_has_leader: 0 }],
  },
  QuorateStoreNearlyFull: {
    fires: [{ quorate_nearly_full: 1 }],
    silent: [{ quorate_nearly_full: 0 }],
  },
  QuorateAlarmRaised: { fires: [{ quorate_alarms: 1 }], silent: [{ quorate_alarms: 0 }] },
  QuorateSlowDisk: { fires: [flushes(900)], silent: [flushes(999)] },
  QuorateDeadlinesOverdue: {
    fires: [{ quorate_deadline_overdue_seconds: "0+60x30" }],
    silent: [{ quorate_deadline_overdue_seconds: 2 }],
  },
};
