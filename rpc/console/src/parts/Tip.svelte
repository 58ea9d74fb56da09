<script>
  // Explains the word that has the pointer or the focus. Word.svelte marks it.
  import { words } from "../lib/words.js";

  let tip = $state();
  let box = $state();
  let owner;

  function show({ target }) {
    const word = target.closest?.("[data-word]");
    if (!word) return;
    hide();
    owner = word;
    owner.setAttribute("aria-describedby", "tip");
    tip = words[word.dataset.word];
  }

  function hide() {
    owner?.removeAttribute("aria-describedby");
    owner = tip = undefined;
  }

  function place() {
    if (!tip || !box || !owner) return;
    const at = owner.getBoundingClientRect();
    const left = Math.min(at.left, innerWidth - box.offsetWidth - 12);
    const above = at.top - box.offsetHeight - 8;
    box.style.left = `${Math.max(12, left)}px`;
    box.style.top = `${above > 8 ? above : at.bottom + 8}px`;
  }
  $effect(place);
</script>

<svelte:document
  onmouseover={show}
  onfocusin={show}
  onmouseout={(e) =>
    owner && !owner.contains(e.relatedTarget) && owner !== document.activeElement && hide()}
  onfocusout={hide}
  onscrollcapture={place}
  onkeydown={(e) => e.key === "Escape" && hide()}
/>
{#if tip}<div class="tip" id="tip" role="tooltip" bind:this={box}>{tip}</div>{/if}
