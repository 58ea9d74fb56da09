<script lang="ts">
  import { type Finding, toneOf } from "../lib/findings.ts";

  interface Verdict {
    tone: string;
    worst?: Finding;
    rest: Finding[];
    summary: string;
  }

  const { says }: { says?: Verdict } = $props();

  const few = 8;
  let all = $state(false);
</script>

{#snippet sentence({ subject, predicate }: Finding)}
  <a href={subject.href} title={subject.title}>{subject.text}</a>
  {predicate}.
{/snippet}

<div class="verdict {says?.tone ?? ''}">
  <h1 aria-live="polite">
    {#if says?.worst}
      {@render sentence(says.worst)}
    {:else}
      {says?.summary ?? "Asking the cluster…"}
    {/if}
  </h1>
  {#if says?.worst?.detail}<p class="detail">{says.worst.detail}</p>{/if}
  {#if says?.rest.length}
    <ul aria-label="Other findings">
      {#each all ? says.rest : says.rest.slice(0, few) as finding, i (i)}
        <li class={toneOf(finding)}>
          {@render sentence(finding)}
          {#if finding.detail}<span class="detail">{finding.detail}</span>{/if}
        </li>
      {/each}
    </ul>
    {#if says.rest.length > few}
      <button class="quiet" onclick={() => (all = !all)}>
        {all ? "Show fewer" : `Show ${says.rest.length - few} more`}
      </button>
    {/if}
  {/if}
  {#if says?.worst}<p class="summary">{says.summary}</p>{/if}
</div>
