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
const consumer = (lag: number | string, members: number): Series => ({
  'quorate_consumer_lag_events{kind="topic",name="orders",group="billing"}': lag,
  'quorate_consumer_members{kind="topic",name="orders",group="billing"}': members,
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
    fires: [{ [`quorate_oldest_job_age_seconds{${queue}}`]: "0+60x30" }],
    silent: [{ [`quorate_oldest_job_age_seconds{${queue}}`]: 600 }],
  },
  QuorateConsumerBehind: {
    fires: [consumer("0+500x30", 2), consumer(5_000, 2), consumer(3, 0)],
    silent: [consumer("90000-1000x30", 2), consumer(40, 2), consumer(0, 0)],
  },
  QuorateSagaNeedsAttention: {
    fires: [{ [`quorate_saga_runs{${saga},state="needs-attention"}`]: 1, ...trouble(saga) }],
    silent: [{ [`quorate_saga_runs{${saga},state="waiting"}`]: 1 }],
  },
  QuorateLongWait: {
    fires: [{ 'quorate_longest_wait_seconds{kind="lock",name="orders/*"}': "0+60x30" }],
    silent: [{ 'quorate_longest_wait_seconds{kind="election",name="poller"}': "0+60x30" }],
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
