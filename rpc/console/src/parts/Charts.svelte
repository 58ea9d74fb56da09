<script>
  import { quantile } from "../lib/cluster.svelte.js";
  import { percent as ratio, perSecond, seconds, span } from "../lib/format.js";
  import Chart from "./Chart.svelte";

  let { history } = $props();

  const samples = $derived(history?.samples ?? []);
  const times = $derived(history?.times ?? []);
  const share = (part, whole) => (whole ? (100 * part) / whole : null);
  const answers = (s) => (s.fresh ?? 0) + (s.provisional ?? 0) + (s.stale ?? 0);
  const of = (f) => samples.map(f);
  const last = (values) => values.findLast((v) => v !== null) ?? null;
  const line = (label, color, values, fill) => ({ label, color, values, now: last(values), fill });
  const rate = (field) => of((s) => (s[field] ?? 0) / history.interval);
  const sum = (field) => samples.reduce((total, s) => total + (s[field] ?? 0), 0);
  // Shares of freshness count for the whole time, because a few answers in an hour matter.
  const whole = (field) =>
    share(
      sum(field),
      samples.reduce((total, s) => total + answers(s), 0),
    );
  const latency = (q) => of((s) => quantile(q, s.latency, history.bounds));
  function freshness(field, color) {
    const values = of((s) => share(s[field] ?? 0, answers(s)));
    return { label: field, term: field, color, values, now: whole(field) };
  }
  const percent = (v) => ratio(v, 100, v > 99 || v < 1 ? 2 : 0);
</script>

<div class="charts">
  <Chart
    title="Requests"
    term="requests"
    {times}
    unit={perSecond}
    series={[
      line("all", "accent", rate("requests"), true),
      line("failed", "bad", rate("failures")),
    ]}
  />
  <Chart
    title="Latency"
    term="latency"
    {times}
    unit={span}
    series={[line("p50", "accent", latency(0.5)), line("p99", "busy", latency(0.99))]}
  />
  <Chart
    title="Answers from memory"
    term="memory"
    {times}
    unit={percent}
    max={100}
    series={[
      line(
        "hit ratio",
        "accent",
        of((s) => share(s.fromMemory ?? 0, answers(s))),
        true,
      ),
    ]}
  />
  <Chart
    title="Freshness of answers"
    term="freshness"
    {times}
    unit={percent}
    max={100}
    series={[
      freshness("fresh", "good"),
      freshness("provisional", "busy"),
      freshness("stale", "bad"),
    ]}
  />
  <Chart
    title="Event lag"
    term="lag"
    {times}
    unit={span}
    series={[
      line(
        "mean",
        "accent",
        of((s) => (s.events ? seconds(s.eventLag) / s.events : null)),
        true,
      ),
    ]}
  />
  <Chart
    title="Requests to the origin"
    term="origin"
    {times}
    unit={perSecond}
    series={[
      line("all", "accent", rate("originRequests"), true),
      line("failed", "bad", rate("originFailures")),
    ]}
  />
</div>
