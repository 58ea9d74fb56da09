<script>
  import Audit from "../audit/Audit.svelte";
  import { getTenant, items } from "../figures/owners.ts";
  import { call } from "../lib/api.js";
  import { cluster, tick } from "../lib/cluster.svelte.js";
  import { databaseTrouble, followsDatabase } from "../lib/database.ts";
  import { fault, incidents } from "../lib/explain.js";
  import { ago, bytes, count, percent, perSecond, plural, seconds, span } from "../lib/format.js";
  import { poll } from "../lib/poll.js";
  import { words } from "../lib/words.js";
  import Changes from "../parts/Changes.svelte";
  import Confirm from "../parts/Confirm.svelte";
  import Meter from "../parts/Meter.svelte";
  import State from "../parts/State.svelte";
  import TryIt from "../parts/TryIt.svelte";
  import Word from "../parts/Word.svelte";

  let { name } = $props();

  let t = $state.raw(null);
  let database = $state.raw(); // the trouble of an owner with it
  let rate = $state(null); // requests per second since the last answer
  let asked = 0;
  let error = $state(null);
  let dropping = $state(false);
  let dropped = $state("");

  $effect(() =>
    poll(async () => {
      try {
        const now = await getTenant(name);
        const at = performance.now();
        const unknown = !now.proofAge && short(now.state) === "live"; // no bus, no channels
        const needsDatabase = cluster.isReplica || unknown || followsDatabase(now);
        database = needsDatabase ? await askOwners(now) : undefined;
        const more = Number(now.requests ?? 0) - Number(t?.requests ?? 0);
        rate = t && more >= 0 ? (1000 * more) / (at - asked) : null;
        asked = at;
        t = now;
        error = null;
      } catch (e) {
        error = e;
      }
    }, 2 * tick),
  );

  // The proofAge of a tenant is that of the bus. Only its nodes tell of the database's proof.
  async function askOwners(tenant) {
    const ask = ({ node }) => call("ClusterService/GetNode", { node });
    return (await Promise.all((tenant.nodes ?? [tenant]).map(ask)))
      .map(databaseTrouble)
      .find(Boolean);
  }

  const short = (state) =>
    (state ?? "TENANT_STATE_COLD").replace("TENANT_STATE_", "").toLowerCase();
  const tone = (state) => ({ live: "good", cold: "muted" })[state] ?? "busy";
  const isDev = $derived(cluster.self?.dev);
  const kinds = $derived((t?.kinds ?? []).filter((k) => k.class !== "on-demand"));
  const open = $derived((t?.faults ?? []).filter((f) => !f.over));
  // One owner alone has no list of nodes.
  const nodes = $derived(
    t?.nodes ??
      (t
        ? [
            {
              node: t.node,
              state: t.state,
              bytes: t.bytes,
              primary: true,
              idle: t.idle,
              entries: kinds.reduce((sum, k) => sum + Number(k.entries ?? 0), 0),
            },
          ]
        : []),
  );
  const says = $derived.by(() => {
    if (!t || !cluster.self) return "";
    if (isDev) return open.length ? fault(open[0]) : words.dev;
    if (short(t.state) === "cold")
      return t.load?.error === "absent"
        ? "The origin does not know this tenant."
        : "Not active. Its first request activates it.";
    if (open.length) return fault(open[0]);
    if (!t.proofAge && !cluster.isReplica)
      return (
        "Redis is not connected, so answers count as fresh only for a short time. " +
        "Kinds that follow PostgreSQL stay fresh without it."
      );
    if (t.doubtful) return "Events may be lost. The nodes verify the data again.";
    if (short(t.state) !== "live") return "The nodes load its data.";
    if (cluster.isReplica) return "All is well. Kinds with tables follow each commit.";
    if (followsDatabase(t)) return "All is well. The database proves that no commit is missing.";
    return `All is well. Redis proved ${span(seconds(t.proofAge))} ago that no event is missing.`;
  });

  async function drop() {
    const { nodes: where = [] } = await call("ClusterService/DropTenant", { tenant: name });
    dropped = where.length
      ? `Evicted on ${where.join(" and ")}.`
      : `${cluster.isReplica ? "This replica did not have" : "No node had"} this tenant in memory.`;
    setTimeout(() => (dropped = ""), 8000); // then the line shows the state again
  }
</script>

<nav class="crumbs" aria-label="Path"><a href="#/tenants">Tenants</a></nav>
<div class="head">
  <h1 class="long">{name}</h1>
  {#if database && !open.length}<State tone="warn">degraded</State>
  {:else if t && !isDev}<State tone={open.length ? "bad" : t.doubtful ? "busy" : tone(short(t.state))}>
      {open.length ? "fault" : t.doubtful ? "in doubt" : short(t.state)}
    </State>{/if}
  {#if t && !isDev}
    <button class="danger end" onclick={() => (dropping = true)}>Evict the tenant…</button>
  {/if}
</div>
<p class="lead" aria-live="polite">
  {#if database && !dropped}
    Node <a href="#/nodes/{encodeURIComponent(database.node)}">{database.node}</a> {database.text}.
  {:else}{dropped || says || (error ? "" : "Asking its owners…")}{/if}
</p>

{#if error && !t}
  <section class="empty">
    <h2>
      {error.code === "permission_denied"
        ? "Your token does not include this tenant"
        : "No answer about this tenant"}
    </h2>
    <p>{error.code === "permission_denied" ? "Ask for a token with its name." : error.message}</p>
  </section>
{:else if isDev}
  <TryIt tenant={name} {kinds} />
{:else if t && cluster.self}
  {#if error}<p class="notice" role="status">{error.message} These are the last figures.</p>{/if}
  {#if t?.missingOwners?.length}<p class="notice" role="status">
      No answer from {t.missingOwners.join(" and ")}. The figures do not include {t.missingOwners
        .length === 1
        ? "it"
        : "them"}.
    </p>{/if}

  <div class="pair even">
    <TryIt tenant={name} {kinds} />
    <section class="card">
      <h2>
        {#if cluster.isReplica}This <Word term="replica">replica</Word>
        {:else}<Word term="owner">Owners</Word>{/if}
      </h2>
      <table>
        <thead>
          <tr>
            <th>Node</th><th>Tenant</th>
            {#if !cluster.isReplica}<th class="wide">Role</th>{/if}
            <th class="n">Entries</th><th class="n">Memory</th>
          </tr>
        </thead>
        <tbody>
          {#each nodes as n (n.node)}
            <tr>
              <td class="name"><a href="#/nodes/{encodeURIComponent(n.node)}">{n.node}</a> </td>
              <td><State tone={tone(short(n.state))}>{short(n.state)}</State></td>
              {#if !cluster.isReplica}
                <td class="muted wide">{n.primary ? "primary" : "secondary"}</td>
              {/if}
              <td class="n">{count(n.entries)}</td><td class="n">{bytes(n.bytes)}</td>
            </tr>
          {/each}
        </tbody>
      </table>
      <h2 class="next">Limits</h2>
      <Meter
        label={cluster.isReplica ? "Memory" : "Memory per owner"}
        term="budget"
        value={Number(t?.bytes ?? 0)}
        limit={Number(t?.bytesLimit ?? 0)}
        format={bytes}
      />
      <Meter
        label="Reads per second"
        term="rate"
        value={rate}
        note={t.requestsPerSecondLimit &&
          `each node accepts ${perSecond(t.requestsPerSecondLimit)}`}
        format={perSecond}
      />
      <dl class="facts">
        <div>
          <dt>Reads</dt>
          <dd>{count(t?.requests)}</dd>
        </div>
        <div>
          <dt><Word term="event">Events</Word></dt>
          <dd>{count(t?.events)}</dd>
        </div>
        <div>
          <dt>To the <Word term="origin">origin</Word></dt>
          <dd>{count(t?.originRequests)}</dd>
        </div>
        <div>
          <dt><Word term="eviction">Evictions</Word></dt>
          <dd>{count(t?.evictions)}</dd>
        </div>
      </dl>
      {#if nodes.length > 1}<p class="muted sums">
          Reads, evictions, and requests to the origin (audits included) add up the owners. Entries,
          memory, and events are for the owner with the most.
        </p>{/if}
    </section>
  </div>

  {#if t?.faults?.length}
    <section class="card">
      <h2><Word term="fault">Faults</Word></h2>
      <ul class="incidents">
        {#each incidents(t) as f, i (i)}
          <li>
            <State tone={f.open ? "bad" : "muted"}>
              {f.open ? "Now" : `${span(f.age)} ago`}
            </State>
            <div>
              <b>{f.title}</b><span class="muted">
                {f.kind || "All kinds"} · {f.reason} · {f.nodes.join(", ")} ·
                {plural(f.count, "time")}
              </span>{#if f.detail}<span class="detail">{f.detail}</span>{/if}
            </div>
          </li>
        {/each}
      </ul>
    </section>
  {/if}

  <Changes tenant={name} />

  <section class="card flush">
    <h2><Word term="kind">Kinds</Word></h2>
    <table class="kinds">
      <thead>
        <tr>
          <th>Kind</th><th class="wide"><Word term="class">Class</Word></th><th class="n">
            <Word term="entry">Entries</Word>
          </th><th class="n wide">Memory</th><th class="n">Reads</th><th class="n">
            <Word term="memory">From memory</Word>
          </th><th class="n wide"><Word term="ttl">TTL</Word></th>
        </tr>
      </thead>
      <tbody>
        {#each kinds as k (k.kind)}
          <tr>
            <td class="name">{k.kind}</td><td class="wide">{k.class}</td>
            <td class="n">
              {count(items(k))}
              {#if k.negativeEntries}
                <span class="muted">+ {count(k.negativeEntries)} absent</span>
              {/if}
            </td>
            <td class="n wide">{bytes(k.bytes)}</td>
            <td class="n">{count(Number(k.hits ?? 0) + Number(k.misses ?? 0))}</td>
            <td class="n">
              {percent(Number(k.hits ?? 0), Number(k.hits ?? 0) + Number(k.misses ?? 0), 1)}
            </td>
            <td class="n wide">{k.ttl ? span(seconds(k.ttl)) : "–"}</td>
          </tr>
        {:else}
          <tr><td colspan="7" class="muted">Nothing is in memory.</td></tr>
        {/each}
      </tbody>
    </table>
  </section>

  {#if t}<Audit tenant={name} />{/if}

  {#if t?.lastEvents?.length}
    <section class="card">
      <h2>Last <Word term="event">events</Word></h2>
      <ul class="changes">
        {#each t.lastEvents as e, i (i)}
          <li>
            <time>{ago(seconds(e.age))}</time>
            <State
              tone={e.effect === "refused" ? "bad" : e.effect === "ignored_old" ? "muted" : "good"}
            >
              {e.effect.replace("_", " ")}
            </State>
            <span class="what">
              <b>{e.kind || e.topic}</b>
              {e.key}
              {#if e.version}<span class="muted">version {e.version}</span>{/if}{e.reason ?? ""}
            </span>
          </li>
        {/each}
      </ul>
    </section>
  {/if}
{/if}

{#if dropping}
  <Confirm
    title="Evict the tenant"
    expected={name}
    action="Evict"
    run={drop}
    text={cluster.isReplica
      ? "Only this replica removes the tenant from its cache. No data is deleted at the origin. " +
        "The next request loads the tenant again."
      : "The nodes remove the tenant from their caches. No data is deleted at the origin. " +
        "The next request loads the tenant again."}
    close={() => (dropping = false)}
  />
{/if}
