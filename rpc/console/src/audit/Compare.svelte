<script lang="ts">
  // Compares an entry with the origin on each owner.
  import State from "../parts/State.svelte";
  import { comparison, problem } from "./explain.ts";
  import { compareEntry, type Comparison, type Entry } from "./service.ts";

  const { entry }: { entry: Entry } = $props();
  let results = $state.raw<Promise<Comparison[]>>();
</script>

<button onclick={() => (results = compareEntry(entry))}>Compare with the origin</button>
{#if results}
  {#await results}
    <p class="muted">Asking the origin…</p>
  {:then all}
    {#each all as c (c.node)}
      {@const { tone, word, text } = comparison(c)}
      <p class="comparison"><State {tone}>{c.node}: {word}</State><span>{text}</span></p>
    {/each}
  {:catch error}
    <p>{problem(error)}</p>
  {/await}
{/if}

<style>
  button {
    justify-self: start;
  }
  span {
    overflow-wrap: anywhere;
  }
</style>
