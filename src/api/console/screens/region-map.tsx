import { useState } from "preact/hooks";
import { type Curve, curveBetween, DOT_RADIUS_PX, layOut, type Place, shortName } from "../map-layout.ts";
import { usePolled } from "../node.ts";
import { Choice } from "../parts.tsx";
import { type Cut, pairName, wayText } from "../region-cuts.ts";
import type { Reach } from "../response-types.ts";

export interface MappedRegion {
  readonly name: string;
  readonly tone: "good" | "bad" | "unsure";
  /** Shown beside the name: the proven lag. */
  readonly note: string;
}

/** With more regions, working links are not drawn: their number grows quadratically, and they would hide the partitions. */
const MESH_REGIONS_MAX = 5;
/** Room for a space and "59 min", so that the map keeps its size while lags change. */
const NOTE_CHARS = 7;

/** A diagram of the regions, the network partitions between them, and the detours that writes take. */
export function RegionMap({ regions, cuts }: { regions: readonly MappedRegion[]; cuts: readonly Cut[] }) {
  const isMesh = regions.length <= MESH_REGIONS_MAX;
  const reach = usePolled(isMesh ? "/cluster/reach" : null, 2_000).data?.reach ?? [];
  const [chosen, setChosen] = useState<string | null>(null);
  const bypassed = cuts.filter(({ ways }) => ways.length > 0);
  // The arrows of two detours can't be told apart, so the map shows one detour at a time.
  const shown = bypassed.find(({ name }) => name === chosen) ?? bypassed[0];
  const ways = shown?.ways ?? [];
  const involved = new Set(ways.flatMap(({ from, via, to }) => [from, via, to]));
  const nameChars = Math.max(...regions.map(({ name }) => shortName(name).length));
  const { frame, places } = layOut(regions.length, nameChars + NOTE_CHARS);
  const placeOf = (region: string): Place => places[regions.findIndex(({ name }) => name === region)] as Place;
  const curve = (from: string, to: string): Curve => curveBetween(placeOf(from), placeOf(to), !isMesh);
  const links = isMesh ? linksOf(regions, reach).filter((link) => !cuts.some(({ name }) => name === link.name)) : [];
  const descriptions = [
    ...cuts.map(({ ends }) => ends.join(WORDS.cut)),
    ...links.map(({ ends, state }) => ends.join(WORDS[state])),
  ];
  return (
    <figure class="map">
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: what scrolls has to be reached by keys */}
      <section class="scroll" aria-label="Map" tabIndex={0}>
        <svg
          width={frame.width}
          height={frame.height}
          viewBox={`${frame.x} ${frame.y} ${frame.width} ${frame.height}`}
          role="img"
          aria-label={`${regions.length} regions: ${descriptions.join(", ") || "no cut is known"}`}
        >
          {links.map(({ name, ends, state }) => (
            <path key={name} class={`link ${state}`} d={curve(...ends).path} />
          ))}
          {cuts.map(({ name, ends }) => (
            <path
              key={name}
              class={shown && shown.name !== name ? "link cut faint" : "link cut"}
              d={curve(...ends).path}
            />
          ))}
          {ways.map((way) => (
            <g key={wayText(way)} class="detour">
              <title>{wayText(way)}</title>
              <Arrow curve={curve(way.from, way.via)} />
              <Arrow curve={curve(way.via, way.to)} />
            </g>
          ))}
          {regions.map((region) => (
            <Region
              key={region.name}
              region={region}
              place={placeOf(region.name)}
              isInvolved={involved.has(region.name)}
            />
          ))}
        </svg>
      </section>
      <figcaption class="quiet">
        <span>Times are proven lags.</span>
        {cuts.length > 0 && <span class="legend cut">cut</span>}
        {bypassed.length > 0 && <span class="legend">detour</span>}
        {!isMesh && <span>Links that work are not drawn.</span>}
        {bypassed.length > 1 && (
          <Choice
            label="Show the way round"
            value={shown?.name ?? ""}
            onInput={setChosen}
            options={bypassed.map(({ name }) => [name, name])}
          />
        )}
      </figcaption>
    </figure>
  );
}

/** The arrowhead is past the middle, so that the heads of opposite arrows don't overlap. */
function Arrow({ curve }: { curve: Curve }) {
  return (
    <>
      <path class="link" d={curve.path} />
      <path d="M-6 -6L7 0L-6 6Z" transform={curve.arrowAt(0.7)} />
    </>
  );
}

function Region({ region, place, isInvolved }: { region: MappedRegion; place: Place; isInvolved: boolean }) {
  const { x, y, label, anchor } = place;
  const note = <tspan class="note">{region.note}</tspan>;
  const name = <tspan>{shortName(region.name)}</tspan>;
  const [first, second] = anchor === "end" ? [note, name] : [name, note];
  return (
    <g class={isInvolved ? `${region.tone} involved` : region.tone}>
      <title>{region.name}</title>
      <circle cx={x} cy={y} r={DOT_RADIUS_PX} />
      <text
        x={label.x + label.width * { start: 0, middle: 0.5, end: 1 }[anchor]}
        y={label.y + label.height / 2}
        text-anchor={anchor}
      >
        {first} {second}
      </text>
    </g>
  );
}

const WORDS = { cut: " can't reach ", up: " reaches ", unknown: " may reach " } as const;

interface Link extends Omit<Cut, "ways"> {
  readonly state: keyof typeof WORDS;
}

/** Returns what gossip says about each pair of regions. */
function linksOf(regions: readonly MappedRegion[], reach: Reach["reach"]): Link[] {
  return regions.flatMap(({ name: a }, at) =>
    regions.slice(at + 1).map(({ name: b }): Link => {
      const name = pairName(a, b);
      const states = reach.filter(({ from, to }) => pairName(from, to) === name).map(({ state }) => state);
      const uncut = states.includes("reachable") ? "up" : "unknown";
      return { name, ends: [a, b], state: states.includes("unreachable") ? "cut" : uncut };
    }),
  );
}
