<script>
  import { untrack } from "svelte";
  import { cluster } from "./lib/cluster.svelte.js";
  import { visit } from "./lib/visit.svelte.js";
  import icon from "./icon.svg";
  import Lost from "./parts/Lost.svelte";
  import SignIn from "./parts/SignIn.svelte";
  import Tip from "./parts/Tip.svelte";
  import Node from "./views/Node.svelte";
  import Overview from "./views/Overview.svelte";
  import Tenant from "./views/Tenant.svelte";
  import Tenants from "./views/Tenants.svelte";

  let hash = $state(location.hash);
  const route = $derived.by(() => {
    const [path, query] = hash.replace(/^#\/?/, "").split("?");
    const [view, name] = path.split("/");
    return { view, name: name && decode(name), query: new URLSearchParams(query) };
  });
  const view = $derived(
    route.view === "tenants" || (route.view === "nodes" && route.name) ? route.view : "overview",
  );
  const title = $derived(route.name ?? (route.view === "tenants" ? "Tenants" : "Overview"));

  function decode(name) {
    try {
      return decodeURIComponent(name);
    } catch {
      return name; // the view says that nothing has this name
    }
  }

  function changeCost() {
    visit.wantsChange = true;
    location.hash = "#/tenants/123";
  }

  function navigate() {
    if (!/^#?$|^#\//.test(location.hash)) return; // an anchor within the view
    hash = location.hash;
    scrollTo(0, 0);
    document.getElementById("main").focus({ preventScroll: true }); // the keyboard goes on there
  }

  // A new token sees other things. Without a valid one, the page asks nothing.
  $effect(() => {
    void visit.token;
    void view;
    if (visit.asks) return;
    untrack(() => cluster.start(view));
    return () => cluster.stop();
  });
</script>

<svelte:window onhashchange={navigate} />
<svelte:head><title>{title} · Tenantry</title></svelte:head>

<a class="skip" href="#main">Skip to the content</a>
<header class="top">
  <a class="brand" href="#/"><img src={icon} alt="" width="22" height="22" />Tenantry</a>
  <nav aria-label="Views">
    <a href="#/" aria-current={!route.view ? "page" : undefined}>Overview</a>
    <a href="#/tenants" aria-current={route.view === "tenants" ? "page" : undefined}>Tenants</a>
  </nav>
  <span class="self">
    {#if cluster.node}<span class="muted">Served by</span>
      <a href="#/nodes/{encodeURIComponent(cluster.node)}">{cluster.node}</a>{/if}
    {#if cluster.node && visit.demo && !route.view}
      <button class="wide" onclick={changeCost}>Change a cost</button>
    {/if}
    {#if visit.token}<button class="quiet" onclick={() => visit.use("")}>
        Sign out
      </button>{/if}
  </span>
</header>

{#if visit.lostSince}<Lost {hash} />{/if}

<main id="main" tabindex="-1">
  {#if visit.asks}
    <SignIn />
  {:else if cluster.error && !cluster.members}
    <section class="empty">
      <h1>
        {cluster.error.code === "permission_denied"
          ? "This page may not see the cluster"
          : "No answer about the cluster"}
      </h1>
      <p>{cluster.error.message}</p>
    </section>
  {:else if route.view === "tenants" && route.name}
    {#key route.name}<Tenant name={route.name} />{/key}
  {:else if route.view === "tenants"}
    <Tenants query={route.query} />
  {:else if route.view === "nodes" && route.name}
    {#key route.name}<Node name={route.name} />{/key}
  {:else}
    <Overview />
  {/if}
</main>
<Tip />
