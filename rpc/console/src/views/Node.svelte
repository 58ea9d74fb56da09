<script>
  import { recovery, waiting } from "../figures/load.ts";
  import { call } from "../lib/api.js";
  import {
    cluster,
    hasFigures,
    isSilent,
    loadHistory,
    shares,
    tick,
  } from "../lib/cluster.svelte.js";
  import { causes, databaseTrouble } from "../lib/database.ts";
  import { originIsDown, problem } from "../lib/explain.js";
  import { bytes, count, percent, plural, seconds, span } from "../lib/format.js";
  import { poll } from "../lib/poll.js";
  import { words } from "../lib/words.js";
  import Charts from "../parts/Charts.svelte";
  import Confirm from "../parts/Confirm.svelte";
  import Incidents from "../parts/Incidents.svelte";
  import Meter from "../parts/Meter.svelte";
  import State from "../parts/State.svelte";
  import Word from "../parts/Word.svelte";

  let { name } = $props();

  let node = $state.raw(null);
  let history = $state.raw(null);
  let error = $state(null);
  let draining = $state(false);
  let first = $state(0); // tenants when the drain began

  const member = $derived(cluster.member(name));
  const share = $derived(shares(cluster.ring).get(name));

  const answers = $derived(!cluster.members || ["ready", "joining"].includes(member?.state));

  $effect(() =>
    poll(async () => {
      if (!answers) return;
      try {
        node = await call("ClusterService/GetNode", { node: name });
        error = null;
      } catch (e) {
        error = e;
      }
    }, 2 * tick),
  );
  $effect(() =>
    poll(async () => {
      if (answers) history = await loadHistory(history, name);
    }, 8 * tick),
  );
  $effect(() => {
    if (member?.state === "draining") first = Math.max(first, member.tenants);
  });

  const mark = $derived.by(() => {
    if (!member) return ["muted", cluster.members ? "unknown" : "…"];
    if (member.state === "left") return ["muted", "left"];
    if (member.state === "dead" || member.state === "suspect") return ["bad", member.state];
    if (isSilent(member)) return ["bad", "no answer"];
    if (member.state === "ready" && node?.reasons?.length) return ["warn", "not ready"];
    if (member.state === "ready" && problems.some((p) => p.ofNode)) return ["warn", "degraded"];
    return [{ ready: "good" }[member.state] ?? "busy", member.state];
  });
  const problems = $derived([...(node?.reasons ?? []), ...causes(node?.degraded)].map(problem));
  const others = $derived((cluster.members ?? []).filter((m) => m.state !== "left"));
  const origin = $derived.by(() => {
    if (!history || !answers) return ["muted", "unknown"];
    if (node && databaseTrouble(node)?.down) return ["bad", "no connection"];
    if (history.faults.some((f) => !f.over && originIsDown(f))) return ["bad", "no answer"];
    if (member?.load?.originOverloaded) return ["warn", "overloaded"];
    const last = history.samples.findLast((s) => s.originRequests);
    if (!last) return ["muted", "not asked lately"];
    if (!last.originFailures) return ["good", "answers"];
    return ["warn", `${percent(last.originFailures, last.originRequests, 0)} of reads failed`];
  });
  const says = $derived.by(() => {
    if (cluster.isReplica && cluster.members) {
      if (!member) return "This replica has another name, and knows no other node.";
      if (member.state === "draining") return "It still answers, and its process ends soon.";
    }
    if (!member) return cluster.members ? "The cluster has no member with this name." : "\u00a0";
    if (member.state === "left")
      return "It has left the cluster in order. Other nodes own its tenants.";
    if (member.state === "dead") return "It stopped without leaving. Other nodes own its tenants.";
    if (isSilent(member)) return "It does not answer. Other nodes answer for its tenants.";
    if (member.state === "draining") return "It is out of the ring, and hands over its tenants.";
    if (problems.length) return problems.map((p) => p.text).join(" ");
    if (origin[0] === "bad") return "It cannot read the origin.";
    if (origin[0] === "warn") return "Some reads of the origin fail or wait.";
    if (node?.dev) return words.dev;
    return node ? `All is well. It started ${span(seconds(node.uptime))} ago.` : "\u00a0";
  });

  async function drain() {
    first = member?.tenants ?? 0;
    await call("ClusterService/Drain", { node: name });
  }
</script>

<nav class="crumbs" aria-label="Path"><a href="#/">Nodes</a></nav>
<div class="head">
  <h1 class="long">{name}</h1>
  <State tone={mark[0]}>{mark[1]}</State>
  {#if member && !["left", "dead", "draining"].includes(member.state)}
    <button class="danger end" onclick={() => (draining = true)}>Drain…</button>
  {/if}
</div>
<p class="lead" aria-live="polite">{says}</p>

{#if !cluster.isReplica && (member?.state === "draining" || (first && member?.state === "left"))}
  {@const left = member.state === "left" ? 0 : member.tenants}
  <section class="card" aria-live="polite">
    <h2>Drain</h2>
    <div class="meter">
      <div>
        <span>
          {left ? `${plural(left, "tenant")} to hand over` : "All tenants are handed over"}
        </span><b>{percent(first ? first - left : 1, first || 1, 0)}</b>
      </div>
      <div
        class="track"
        role="progressbar"
        aria-label="Drain"
        aria-valuemin="0"
        aria-valuemax={first}
        aria-valuenow={first - left}
      >
        <span style:width="{first ? (100 * (first - left)) / first : 100}%"></span>
      </div>
    </div>
  </section>
{/if}

{#if error && !node && member}
  <p class="notice" role="status">{error.message}</p>
{/if}

<div class="pair even" class:pending={!member}>
  <section class="card">
    <h2>Limits</h2>
    <Meter
      label="Tenants' memory"
      term="budget"
      value={node && Number(node.tenantBytes ?? 0)}
      limit={Number(node?.tenantBytesLimit ?? 0)}
      format={bytes}
    />
    <Meter
      label="Process memory"
      term="process"
      value={node && Number(node.memory ?? 0)}
      limit={Number(node?.memoryLimit ?? 0)}
      format={bytes}
    />
    <Meter
      label="Connections"
      term="connections"
      value={node && (node.connections ?? 0)}
      limit={node?.connectionsLimit ?? 0}
      format={count}
    />
    <Meter
      label="Reads of the origin"
      term="limit"
      value={member?.load ? (member.load.originInFlight ?? 0) : null}
      limit={member?.load?.originLimit ?? 0}
      format={count}
    />
    {#if !cluster.isReplica}
      <h2 class="next"><Word term="member">Members</Word></h2>
      <p class="members">
        {#each others.slice(0, 6) as m (m.name)}
          <State tone={isSilent(m) ? "bad" : m.state === "ready" ? "good" : "busy"}>
            <a class="what" href="#/nodes/{encodeURIComponent(m.name)}">{m.name}</a>
            {isSilent(m) ? "no answer" : m.state === "ready" ? "" : m.state}
          </State>
        {/each}
        {#if others.length > 6}<a href="#/">All {count(others.length)}</a>{/if}
      </p>
    {/if}
  </section>
  <section class="card">
    <h2>Facts</h2>
    <dl class="rows">
      {#if !cluster.isReplica}
        <dt><Word term="redis">Redis</Word></dt>
        <dd>
          {#if cluster.self?.dev}
            <State tone="muted">none</State>
          {:else if member && member.state !== "left" && !isSilent(member)}
            <State tone={member.busLive ? "good" : "bad"}>{member.busLive ? "live" : "lost"}</State>
          {:else}
            <State tone="muted">unknown</State>
          {/if}
        </dd>
      {/if}
      <dt><Word term="origin">Origin</Word></dt>
      <dd><State tone={origin[0]}>{origin[1]}</State></dd>
      <dt><Word term="waiting">Waiting reads</Word></dt>
      <dd>{waiting(member?.load)}</dd>
      <dt><Word term="recovery">Recovery</Word></dt>
      <dd>{recovery(member?.load)}</dd>
      <dt><Word term="tenant">Tenants</Word></dt>
      {#if member && hasFigures(member)}
        <dd>{count(member.tenants)}{member.loading ? `, ${count(member.loading)} loading` : ""}</dd>
      {:else}
        <dd>–</dd>
      {/if}
      {#if !cluster.isReplica}
        <dt><Word term="share">Share</Word></dt>
        <dd>{share === undefined ? "not in the ring" : percent(share, 1, 1)}</dd>
      {/if}
      <dt>Version</dt>
      <dd>{member?.release} <span class="muted">{member?.version ?? "–"}</span></dd>
      <dt>RPC</dt>
      <dd><code>{member?.rpcAddress ?? "–"}</code></dd>
      {#if !cluster.isReplica}
        <dt><Word term="gossip">Gossip</Word></dt>
        <dd><code>{(!cluster.self?.dev && member?.gossipAddress) || "–"}</code></dd>
      {/if}
      {#if member?.zone}<dt>Zone</dt>
        <dd>{member.zone}</dd>{/if}
    </dl>
  </section>
</div>
{#if member && (answers || history)}
  <Charts {history} />
  <Incidents {history} />
{/if}

{#if draining}
  <Confirm
    title="Drain {name}"
    expected={name}
    action="Drain"
    run={drain}
    close={() => (draining = false)}
    text={cluster.isReplica
      ? "The process of this replica ends. Requests then fail, unless another replica gets them."
      : "The node leaves the ring, hands over its tenants, and its process ends."}
  />
{/if}
