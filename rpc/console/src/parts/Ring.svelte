<script>
  // Each arc is a member, as long as its share of the tenants. Lines show the last change.
  import { isSilent, lacksBus, shares } from "../lib/cluster.svelte.js";
  import { ailment } from "../lib/findings.ts";
  import { percent, plural } from "../lib/format.js";

  let { ring, members, moves, selected = $bindable("") } = $props();

  const radius = 92;
  const circle = 2 * Math.PI * radius;
  const maxLabels = 10;
  const maxLines = 40;
  const places = new Map(); // the last place of each member, also of those that have left

  const arcs = $derived.by(() => {
    let start = 0;
    const all = shares(ring);
    const byName = new Map(members?.map((m) => [m.name, m]));
    const gap = Math.min(3 / circle, 0.2 / Math.max(1, all.size));
    return [...all].map(([name, share]) => {
      const arc = {
        name,
        share,
        start,
        middle: start + share / 2,
        gap: all.size > 1 ? gap : 0,
      };
      start += share;
      places.set(name, arc.middle);
      return { ...arc, ...look(byName.get(name)) };
    });
  });

  function look(m) {
    if (!m) return { tone: "good" };
    if (isSilent(m)) return { tone: "bad", note: "no answer" };
    if (m.state === "draining") return { tone: "busy", note: "draining" };
    if (lacksBus(m)) return { tone: "warn", note: "no Redis" };
    if (ailment(m)) return { tone: "warn", note: ailment(m) };
    return { tone: "good" };
  }

  const point = (turn, r) => {
    const angle = 2 * Math.PI * (turn - 0.25);
    return [r * Math.cos(angle), r * Math.sin(angle)].map((x) => x.toFixed(1)).join(" ");
  };
  const total = $derived(ring?.partitions ?? 1);
  const moved = $derived(moves.reduce((sum, m) => sum + m.count, 0));
  const label = $derived(
    arcs
      .map((a) => `${a.name} ${percent(a.share, 1, 0)}${a.note ? `, ${a.note}` : ""}`)
      .slice(0, maxLabels)
      .join("; "),
  );
  const short = (name) => (name.length > 14 ? `${name.slice(0, 13)}…` : name);
</script>

<svg
  class="ring"
  viewBox="-180 -130 360 260"
  role="img"
  aria-label="Shares of the tenants: {label}"
>
  {#if !arcs.length}<circle class="track" r={radius} />{/if}
  {#each arcs as a (a.name)}
    <circle
      class="arc {a.tone}"
      class:selected={selected === a.name}
      class:other={selected && selected !== a.name}
      r={radius}
      transform="rotate(-90)"
      style:stroke-dasharray="{Math.max(a.share - a.gap, 0.0005) * circle}
      {circle}"
      style:stroke-dashoffset={-a.start * circle}
      onpointerenter={() => (selected = a.name)}
      onpointerleave={() => (selected = "")}
      onclick={() => (location.hash = `#/nodes/${encodeURIComponent(a.name)}`)}
      role="presentation"
    />
    {#if arcs.length <= maxLabels}
      {@const [x, y] = point(a.middle, radius + 22).split(" ")}
      <text
        class="name"
        {x}
        y={y - 2}
        text-anchor={Math.abs(x) < 12 ? "middle" : x > 0 ? "start" : "end"}
      >
        <tspan {x}>{short(a.name)}</tspan><tspan
          class="part {a.tone}"
          {x}
          dy="13"
        >
          {a.note ?? percent(a.share, 1, 0)}
        </tspan>
      </text>
    {/if}
  {/each}
  {#each moves.slice(0, maxLines) as m (m.from + "\n" + m.to)}
    {#if places.has(m.from) && places.has(m.to)}
      <path
        class="move"
        d="M {point(places.get(m.from), radius - 12)} Q 0 0 {point(places.get(m.to), radius - 12)}"
        style:stroke-width={Math.min(14, 2 + (60 * m.count) / total)}
      />
    {/if}
  {/each}
  <circle class="middle" r="56" />
  {#if moved}
    <text class="big" y="0">{percent(moved, total, 0)}</text>
    <text class="small" y="18">of the ring got</text>
    <text class="small" y="32">a new primary</text>
  {:else if ring}
    <text class="big" y="0">{arcs.length}</text>
    <text class="small" y="18">{plural(arcs.length, "node").split("\u00a0")[1]} in the ring</text>
  {/if}
</svg>
