<script>
  import Audit from "../audit/Audit.svelte";
  import { cluster, hasFigures, isSilent, lacksBus, shares } from "../lib/cluster.svelte.js";
  import { ailment } from "../lib/findings.ts";
  import { count, percent, span, seconds } from "../lib/format.js";
  import { visit } from "../lib/visit.svelte.js";
  import { verdict } from "../lib/verdict.js";
  import Charts from "../parts/Charts.svelte";
  import Incidents from "../parts/Incidents.svelte";
  import Ring from "../parts/Ring.svelte";
  import State from "../parts/State.svelte";
  import Verdict from "../parts/Verdict.svelte";
  import Word from "../parts/Word.svelte";

  const few = 12;
  let selected = $state("");
  let all = $state(false);

  const says = $derived(
    cluster.settled && cluster.self && cluster.members && verdict(cluster, visit.lostSince),
  );
  const digits = $derived(cluster.members?.length > 50 ? 1 : 0);
  const part = $derived(shares(cluster.ring));
  const isWell = (m) => m.state === "ready" && !lacksBus(m) && !ailment(m);
  const trouble = (m) => (isSilent(m) ? 0 : m.state === "left" ? 3 : isWell(m) ? 2 : 1);
  // A large cluster begins with the members that need a look.
  const members = $derived.by(() => {
    const list = (cluster.members ?? []).filter(
      (m) => m.state !== "left" || seconds(m.inState) < 600,
    );
    return list.length > few ? list.toSorted((a, b) => trouble(a) - trouble(b)) : list;
  });

  function mark(m) {
    if (m.state === "dead" || m.state === "suspect") return ["bad", m.state];
    if (isSilent(m) || (visit.lostSince && m.name === cluster.node)) return ["bad", "no answer"];
    if (m.state === "ready" && lacksBus(m)) return ["warn", "no Redis"];
    if (m.state === "ready" && m.load?.originOverloaded) return ["warn", "origin busy"];
    if (ailment(m)) return ["warn", ailment(m)];
    return [{ ready: "good", joining: "busy", draining: "busy" }[m.state] ?? "muted", m.state];
  }
</script>

<Verdict says={says || undefined} />

<div class="pair" class:pending={!says}>
  {#if cluster.isReplica}
    <section class="card">
      <h2>One <Word term="replica">replica</Word></h2>
      <p>This node serves every tenant, and knows no other node.</p>
      <p class="muted">
        Figures and actions here concern only this replica. Each other one has its own console.
      </p>
    </section>
  {:else}
    <section class="card ringcard" aria-label="Ring">
      <Ring ring={cluster.ring} members={cluster.members} moves={cluster.moves} bind:selected />
    </section>
  {/if}
  <div class="column">
    <section class="card" id="members">
      <h2><Word term="node">{cluster.isReplica ? "This node" : "Nodes"}</Word></h2>
      <table class="nodes">
        <thead>
          <tr>
            <th>Name</th><th>State</th>
            {#if !cluster.isReplica}<th class="n"><Word term="share">Share</Word></th>{/if}
            <th class="n"><Word term="tenant">Tenants</Word></th>
            {#if !cluster.isReplica}<th class="n wide"><Word term="moving">Moving</Word></th>{/if}
            <th class="wide">Version</th>
          </tr>
        </thead>
        <tbody>
          {#each all ? members : members.slice(0, few) as m (m.name)}
            {@const [tone, text] = mark(m)}
            {@const moving = m.state === "draining" ? m.tenants : m.loading}
            <tr
              class:selected={selected === m.name}
              onpointerenter={() => (selected = m.name)}
              onpointerleave={() => (selected = "")}
            >
              <td class="name"><a href="#/nodes/{encodeURIComponent(m.name)}">{m.name}</a></td>
              <td><State {tone}>{text}</State></td>
              {#if !cluster.isReplica}
                <td class="n">{part.has(m.name) ? percent(part.get(m.name), 1, digits) : "–"}</td>
              {/if}
              <td class="n">{hasFigures(m) ? count(m.tenants) : "–"}</td>
              {#if !cluster.isReplica}
                <td class="n wide">{hasFigures(m) ? count(moving) : "–"}</td>
              {/if}
              <td class="wide">{m.release} <span class="muted">{m.version}</span></td>
            </tr>
          {:else}
            {#each [1, 2, 3] as i (i)}<tr class="wait"><td colspan="6">&nbsp;</td></tr>{/each}
          {/each}
        </tbody>
      </table>
      {#if members.length > few}
        <button class="quiet" onclick={() => (all = !all)}>
          {all ? "Show fewer" : `Show all ${count(members.length)}`}
        </button>
      {/if}
    </section>
    <section class="card">
      <h2><Word term="tenant">Tenants</Word> in trouble</h2>
      {#if !cluster.troubled}
        <p class="muted">
          Your token may not list tenants. <a href="#/tenants">Open one by its name.</a>
        </p>
      {:else if !cluster.troubled.length}
        <p class="muted">None. <a href="#/tenants">See all tenants.</a></p>
      {:else}
        <ul class="incidents">
          {#each cluster.troubled.slice(0, 8) as t (t.name)}
            <li>
              <State tone={t.faults ? "bad" : "busy"}>
                {t.faults ? "Fault" : t.doubtful ? "Doubt" : "Loading"}
              </State>
              <div>
                <b><a href="#/tenants/{t.name}">{t.name}</a></b><span class="muted">
                  on {t.nodes.join(", ")} · read {span(t.idle)} ago
                </span>
              </div>
            </li>
          {/each}
        </ul>
        {#if cluster.troubled.length > 8}<a href="#/tenants?order=trouble">See all</a>{/if}
      {/if}
    </section>
  </div>
</div>

{#if says}<Charts history={cluster.history} />{/if}
{#if cluster.history?.nodes === 64}
  <p class="muted note">The charts add up 64 of {count(members.length)} nodes.</p>
{/if}

{#if says && !cluster.self?.dev}<Audit />{/if}
{#if says}<Incidents history={cluster.history} />{/if}
