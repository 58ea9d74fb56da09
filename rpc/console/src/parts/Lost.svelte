<script>
  // This node does not answer. The page may only talk to its own node, so it links to the others.
  import { cluster, isSilent } from "../lib/cluster.svelte.js";
  import { span } from "../lib/format.js";
  import { visit } from "../lib/visit.svelte.js";

  let { hash } = $props();
  let now = $state(Date.now());
  $effect(() => {
    const timer = setInterval(() => (now = Date.now()), 1000);
    return () => clearInterval(timer);
  });

  const isLocal = (host) => /^(localhost|127\.|\[::1\])/.test(host);
  const others = $derived(
    (cluster.members ?? []).filter(
      (m) =>
        m.name !== cluster.node &&
        m.adminAddress &&
        m.adminAddress !== location.host &&
        m.state !== "left" &&
        !isSilent(m) &&
        isLocal(m.adminAddress) === isLocal(location.host),
    ),
  );
</script>

<div class="banner" role="alert">
  <strong>{cluster.node || "This node"} does not answer</strong>
  <span>
    for {span(Math.max(1, Math.floor((now - visit.lostSince) / 1000)))}. The page shows what it
    knew last, and tries again.
  </span>
  {#if others.length}
    <span>
      Go on with
      {#each others.slice(0, 3) as m (m.name)}
        <a href="{location.protocol}//{m.adminAddress}/{hash}">{m.name}</a>{" "}
      {/each}
    </span>
  {/if}
</div>
