<script lang="ts">
  // The share of fresh answers that agreed with the origin, and the offenders by kind.
  import { count, list, seconds, span } from "../lib/format.js";
  import { poll } from "../lib/poll.js";
  import State from "../parts/State.svelte";
  import Word from "../parts/Word.svelte";
  import { disagreement, isDenied, problem, share } from "./explain.ts";
  import { getAudit, type Report } from "./service.ts";

  const { tenant }: { tenant?: string } = $props();
  const interval = 10_000; // ms
  const few = 5; // offenders of a kind

  let report = $state.raw<Report>();
  let error = $state("");

  $effect(() => {
    const stop = poll(async () => {
      try {
        report = await getAudit(tenant);
        error = "";
      } catch (e) {
        error = problem(e);
        if (isDenied(e)) stop();
      }
    }, interval);
    return stop;
  });

  const agreed = $derived(Number(report?.total.agreed ?? 0));
  const decided = $derived(agreed + Number(report?.total.disagreed ?? 0));
  const off = $derived(report?.nodes.filter((n) => n.off).map((n) => n.name) ?? []);
  const silent = $derived(report?.nodes.filter((n) => n.error && !n.off).map((n) => n.name) ?? []);
</script>

<section class="card" id="audit">
  <h2><Word term="audit">Audit</Word></h2>
  {#if error || !report}
    <p class="muted">{error || "Loading…"}</p>
  {:else}
    {#if decided}
      <p class="figure">
        <State tone={agreed === decided ? "good" : "bad"}>{share(agreed / decided)} agreed</State>
        <span class="muted">
          {count(agreed)} of {count(decided)} fresh answers since the nodes started. At least
          {share(report.total.bound95 ?? 0)} agree, with 95&nbsp;% confidence.
        </span>
      </p>
    {:else}
      <p class="muted">No fresh answer has been compared yet.</p>
    {/if}
    {#if off.length}<p class="muted">Sampling is off on {list(off)}.</p>{/if}
    {#if silent.length}<p class="muted">The results of {list(silent)} are missing.</p>{/if}
    {#each report.kinds ?? [] as kind (kind.name)}
      {#if kind.disagreed}
        {@const offenders = report.disagreements?.filter((d) => d.kind === kind.name) ?? []}
        <h3>{kind.name}: {count(kind.disagreed)} disagreed</h3>
        <ul class="incidents">
          {#each offenders.slice(0, few) as d, i (i)}
            <li>
              <State tone="muted">{span(seconds(d.age))} ago</State>
              <div>
                <b><a href="#/tenants/{d.tenant}">{d.tenant}</a> · {d.key} · on {d.node}</b>
                <span class="muted">{disagreement(d)}</span>
              </div>
            </li>
          {/each}
        </ul>
      {/if}
      {#if kind.volatile}
        <h3>{kind.name}: documents differ at each read</h3>
        <p class="muted">This does not count. Leave out the changing field with document.value.</p>
      {/if}
    {/each}
  {/if}
</section>

<style>
  section {
    overflow-wrap: anywhere;
  }
  .figure {
    display: flex;
    flex-wrap: wrap;
    gap: 4px 12px;
  }
  h3 {
    margin: 16px 0 8px;
    font-size: inherit;
    font-weight: 600;
  }
</style>
