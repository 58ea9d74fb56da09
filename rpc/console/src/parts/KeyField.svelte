<script lang="ts">
  // A field for a key. People can type one, or pick one from the list of a kind.
  import { call } from "../lib/api.js";

  interface Props {
    label: string;
    tenant: string;
    /** The kind with the keys. Only a complete one has a list. */
    from?: { kind: string; complete?: boolean; entries?: string };
    /** More keys to pick from. */
    also?: string[];
    value: string;
  }

  let { label, tenant, from, also = [], value = $bindable() }: Props = $props();

  const id = $props.id();
  const { compare } = new Intl.Collator("en", { numeric: true });
  let listed = $state.raw<string[]>([]);
  const keys = $derived([...new Set([...listed, ...also])].sort(compare));
  let more = $state(false);
  let chosen = false; // a person has entered the field, so no list replaces its text

  // A cold tenant has no complete kind, so a look at its page does not activate it.
  const kind = $derived(from?.complete && from.kind);
  const entries = $derived(from?.entries);

  $effect(() => {
    if (!kind || !entries) return;
    let current = true;
    call("KeyService/ListKeys", { tenant, kind }).then(
      (page: { keys?: string[]; cursor?: string }) => {
        if (!current) return;
        listed = (page.keys ?? []).sort(compare);
        more = Boolean(page.cursor);
        if (!chosen && !more && !keys.includes(value)) value = listed[0] ?? value;
      },
      () => undefined, // people can still type a key
    );
    return () => (current = false);
  });
</script>

<div class="long" onfocusin={() => (chosen = true)}>
  <label>
    {label}<input
      bind:value
      list={id}
      required
      maxlength="512"
      spellcheck="false"
      autocomplete="off"
    />
  </label>
  <datalist {id}>
    {#each keys as key (key)}<option value={key}></option>{/each}
  </datalist>
  <select
    aria-label="Pick from the list"
    title={keys.length ? "Pick from the list" : "The nodes have no list of this kind"}
    disabled={!keys.length}
    {value}
    onchange={(event) => (value = event.currentTarget.value)}
  >
    {#each keys as key (key)}<option value={key}>{key}</option>{/each}
    {#if more}<option disabled>There are more. Type any other.</option>{/if}
  </select>
</div>

<style>
  div {
    display: grid;
    grid-template-columns: minmax(0, 1fr) 26px;
    align-items: end;
  }
  input {
    border-start-end-radius: 0;
    border-end-end-radius: 0;
  }
  input::-webkit-calendar-picker-indicator {
    display: none !important;
  }
  /* The padding leaves room only for the arrow. */
  select {
    width: 26px;
    padding-inline: 12px 0;
    border-inline-start: 0;
    border-start-start-radius: 0;
    border-end-start-radius: 0;
  }
</style>
