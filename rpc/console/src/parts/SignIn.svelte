<script>
  import { visit } from "../lib/visit.svelte.js";

  let token = $state("");

  function submit(event) {
    event.preventDefault();
    if (token.trim()) visit.use(token.trim());
  }
</script>

<section class="empty">
  <h1>
    {visit.asks === "refused"
      ? "This token is not valid any more"
      : "This cluster asks for a token"}
  </h1>
  <p>
    A read token sees the cluster and its tenants. An admin token can also act. The page keeps it
    until you close the tab.
  </p>
  <form onsubmit={submit}>
    <label>
      Token
      <input
        type="password"
        autocomplete="off"
        spellcheck="false"
        bind:value={token}
        {@attach (i) => i.focus()}
        required
      />
    </label>
    <button class="primary">Continue</button>
  </form>
  <p class="muted">
    Create one with <code>tenantry token new --name me --tenants '*' --scope admin</code>
  </p>
</section>
