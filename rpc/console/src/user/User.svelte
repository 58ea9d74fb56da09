<script lang="ts">
  // Shows what decisions about a user rest on.
  import { why } from "../lib/explain.js";
  import State from "../parts/State.svelte";
  import Word from "../parts/Word.svelte";
  import type { Part, Report } from "./report.ts";

  const { report }: { report: Report } = $props();
  const { status, roles, plan, payer, balance } = $derived(report);

  const states = {
    absent: { tone: "warn", text: "Does not exist" },
    unavailable: { tone: "bad", text: "Unavailable" },
    unusable: { tone: "bad", text: "Unusable" },
    unused: { tone: "muted", text: "Not used" },
  };

  /** visible escapes characters that are invisible, or that reorder the text. */
  function visible(text: string): string {
    return text.replace(/(?! )[\p{C}\p{Z}]/gu, (c) => `\\u{${c.codePointAt(0)?.toString(16)}}`);
  }

  /** word quotes a name that a reader could take for another, such as "active ". */
  function word(name = ""): string {
    return /^$|^ | $| {2}/.test(name) ? `"${visible(name)}"` : visible(name);
  }
</script>

{#snippet patterns(label: string, all: string[])}
  <p>
    <span class="muted">{label}</span>
    {#each all as pattern, i (i)}<code>{word(pattern)}</code>{:else}nothing{/each}
  </p>
{/snippet}

{#snippet row(title: string, part: Part, summary = "")}
  <li>
    <h3>{title}</h3>
    <div>
      {#if part.state !== "found"}
        <State tone={states[part.state].tone}>{states[part.state].text}</State>
      {:else if summary}<b>{summary}</b>{/if}
      {#if part.permissions}{@render patterns("Permits", part.permissions)}{/if}
      {#if part.except}{@render patterns("Except", part.except)}{/if}
      {#each part.notes ?? [] as note, i (i)}
        <span class={part.state === "found" ? "caution" : "muted"}>{visible(note)}</span>
      {/each}
      {#if part.freshness}
        {@const term = part.freshness.state.toLowerCase()}
        <small class={term === "fresh" ? "muted" : "caution"}>
          <Word {term}>{term}</Word> · {why(part.freshness)}
        </small>
      {/if}
    </div>
  </li>
{/snippet}

<ul class="user">
  {@render row(`Status of ${word(status.key)}`, status, word(status.status))}
  {#each roles ?? [] as role (role.key)}
    {@render row(`Role ${word(role.key)}`, role)}
  {:else}
    <li>
      <h3>Roles</h3>
      <div>{roles ? "None" : "Unknown without the status"}</div>
    </li>
  {/each}
  {@render row(plan.name ? `Plan ${word(plan.name)}` : "Plan", plan)}
  {@render row(
    balance.key ? `Balance of ${payer} ${word(balance.key)}` : "Balance",
    balance,
    balance.unlimited ? "unlimited" : `${balance.availableCredits} credits`,
  )}
</ul>

<style>
  li {
    display: grid;
    grid-template-columns: 130px minmax(0, 1fr);
    align-items: baseline;
    gap: 4px 16px;
    padding: 10px 0;
    border-top: 1px solid var(--line);
  }
  div {
    display: grid;
    gap: 4px;
  }
  li p {
    align-items: baseline;
    gap: 4px 6px;
  }
  h3,
  b,
  code {
    white-space: pre-wrap;
  }
  code {
    padding: 1px 6px;
    border-radius: 5px;
    background: color-mix(in srgb, var(--text) 7%, transparent);
  }
  small {
    font-size: 12px;
  }
  .caution {
    color: var(--warn);
  }
  @media (max-width: 1000px) {
    li {
      grid-template-columns: minmax(0, 1fr);
    }
  }
</style>
