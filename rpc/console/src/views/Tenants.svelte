<script>
  import { untrack } from "svelte";
  import { call } from "../lib/api.js";
  import { byTenant, cluster, lacksBus, tick } from "../lib/cluster.svelte.js";
  import { ago, bytes, count, percent, perSecond } from "../lib/format.js";
  import { poll } from "../lib/poll.js";
  import { words } from "../lib/words.js";
  import State from "../parts/State.svelte";
  import Word from "../parts/Word.svelte";

  let { query } = $props();

  const pageSize = 100;
  const orders = { name: "Name", reads: "Reads", bytes: "Memory", trouble: "Trouble" };
  const valid = /^[A-Za-z0-9._-]{0,64}$/;

  let search = $state("");
  let order = $state("name");
  let rows = $state.raw(null); // null: no answer yet
  let next = $state("");
  let more = $state(false); // further pages are on screen
  let unreachable = $state.raw([]); // the nodes that the list leaves out
  let error = $state(null);
  let version = 0; // of the question; later answers to older ones are dropped
  $effect(() => {
    order = orders[query.get("order")] ? query.get("order") : "name";
  });

  const ask = (pageToken) =>
    call("ClusterService/ListTenants", {
      prefix: search,
      pageSize,
      pageToken,
      allowPartial: true,
      order: order === "name" ? undefined : `ORDER_${order.toUpperCase()}`,
    });

  async function load() {
    if (!valid.test(search) || more) return;
    const own = version;
    try {
      const res = await ask("");
      if (own !== version) return;
      rows = res.tenants ?? [];
      unreachable = res.unreachable ?? [];
      next = res.nextPageToken ?? "";
      error = null;
    } catch (e) {
      if (own === version) error = e;
      throw e;
    }
  }

  $effect(() => {
    void search;
    void order;
    version++;
    more = false;
    let stop = () => {};
    const wait = setTimeout(() => (stop = poll(load, 8 * tick)), untrack(() => rows) ? 120 : 0);
    return () => {
      clearTimeout(wait);
      stop();
    };
  });

  async function showMore() {
    const own = ++version;
    const res = await ask(next).catch((e) => void (error = e));
    if (!res || own !== version) return;
    version++; // drops a first page that is on its way
    error = null;
    more = true;
    rows = rows.concat(res.tenants ?? []);
    unreachable = unreachable.concat(res.unreachable?.filter((n) => !unreachable.includes(n)) ?? []);
    next = res.nextPageToken ?? "";
  }

  const tenants = $derived(rows && byTenant(rows));
  const atRisk = (t) =>
    cluster.database ||
    t.faults ||
    t.doubtful ||
    t.nodes.map((n) => cluster.member(n)).some((m) => m && lacksBus(m));

  function open(event) {
    event.preventDefault();
    const found = tenants?.filter((t) => t.name.startsWith(search)); // the list may be older
    const name = found?.length === 1 ? found[0].name : search;
    if (name && valid.test(name)) location.hash = `#/tenants/${name}`;
  }

  function mark(t) {
    if (t.faults) return ["bad", "fault"];
    if (t.doubtful) return ["busy", "in doubt"];
    if (t.loading) return ["busy", "loading"];
    return ["good", "live"];
  }
</script>

<div class="head">
  <h1><Word term="tenant">Tenants</Word></h1>
  <form role="search" onsubmit={open}>
    <input
      type="search"
      aria-label="Beginning of the name"
      placeholder="Beginning of the name"
      {@attach (i) => i.focus()}
      autocomplete="off"
      spellcheck="false"
      maxlength="64"
      bind:value={search}
    />
  </form>
  <fieldset class="choice">
    <legend>Order</legend>
    {#each Object.entries(orders) as [value, text] (value)}
      <label><input type="radio" name="order" {value} bind:group={order} />{text}</label>
    {/each}
  </fieldset>
</div>

{#if !valid.test(search)}
  <section class="empty">
    <p>A name has letters, digits, dots, underscores, and hyphens only.</p>
  </section>
{:else if error?.code === "permission_denied"}
  <section class="empty">
    <h2>Your token may not list tenants</h2>
    <p>
      That needs the scope <code>admin</code>. You can open a tenant: type its whole name, and press
      Enter.
    </p>
  </section>
{:else if error && !rows}
  <section class="empty">
    <h2>No list of tenants yet</h2>
    <p>{error.message} The page tries again.</p>
  </section>
{:else}
  {#if error}<p class="notice" role="status">{error.message} This is the last list.</p>{/if}
  {#if unreachable.length}
    <p class="notice" role="status">
      No answer from {unreachable.join(", ")}. The list shows what the other nodes have.
    </p>
  {/if}
  <section class="card flush">
    <table class="tenants">
      <thead>
        <tr>
          <th>Name</th><th>State</th>
          <th>{#if cluster.isReplica}Node{:else}<Word term="owner">Owners</Word>{/if}</th>
          <th class="n"><Word term="entry">Entries</Word></th>
          <th class="n">{cluster.isReplica ? "Memory" : "Memory per owner"}</th>
          <th class="n"><Word term="memory">From memory</Word></th>
          <th><Word term="freshness">Freshness</Word></th>
          <th class="n">{order === "reads" ? "Reads" : "Last read"}</th>
        </tr>
      </thead>
      <tbody>
        {#each tenants ?? [] as t (t.name)}
          {@const [tone, text] = mark(t)}
          <tr>
            <td class="name"><a href="#/tenants/{t.name}" title={t.name}>{t.name}</a></td>
            <td class="st"><State {tone}>{text}</State></td>
            <td class="ow">{t.owners.join(", ")}</td>
            <td class="n" data-label="entries">{count(t.entries)}</td>
            <td class="n" data-label="">{bytes(t.bytes)}</td>
            <td class="n" data-label="from memory">{percent(t.hits, t.hits + t.misses, 1)}</td>
            <td class="fr" class:risk={atRisk(t)}>{atRisk(t) ? "at risk" : "fresh"}</td>
            <td class="n last">{order === "reads" ? perSecond(t.reads) : ago(t.idle)}</td>
          </tr>
        {/each}
        {#if !tenants}
          {#each Array(12) as _, i (i)}<tr class="wait"><td colspan="8">&nbsp;</td></tr>{/each}
        {/if}
      </tbody>
    </table>
    {#if tenants && !tenants.length}
      <div class="empty">
        {#if cluster.self?.dev}
          <h2>Type the name of a tenant, and press Enter</h2>
          <p>{words.dev}</p>
        {:else if search}
          <h2>No active tenant begins with “{search}”</h2>
          <p>
            A tenant becomes active with its first request. <a href="#/tenants/{search}">
              Open {search} anyway
            </a>
          </p>
        {:else if order === "trouble"}
          <h2>No tenant is in trouble</h2>
          <p>No tenant has a fault, a doubt, or an unfinished load.</p>
        {:else}
          <h2>No tenant is active</h2>
          <p>A tenant becomes active with its first request.</p>
        {/if}
      </div>
    {/if}
  </section>
  {#if next}<button class="more" onclick={showMore}>Show more</button>{/if}
{/if}
