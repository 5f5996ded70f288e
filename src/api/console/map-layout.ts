// The geometry of the region map, in CSS pixels. Regions are placed on an ellipse, each in its own row of the left or right half. Labels
// point outwards and lines stay inside, so nothing covers a label at any number of regions.

export interface Point {
  readonly x: number;
  readonly y: number;
}

export interface Box extends Point {
  readonly width: number;
  readonly height: number;
}

export interface Place extends Point {
  readonly label: Box;
  /** Where the text is aligned in its box: at the side of the dot. */
  readonly anchor: "start" | "middle" | "end";
}

export interface MapLayout {
  /** The centre of the ellipse is at 0, 0. */
  readonly frame: Box;
  /** Clockwise from the top. */
  readonly places: readonly Place[];
}

export const DOT_RADIUS_PX = 6;
/** Labels have a monospaced font of 13 px. */
const CHAR_PX = 7.9;
const LABEL_HEIGHT_PX = 18;
const ROW_PX = 22;
const GAP_PX = 12;
const NAME_CHARS_MAX = 20;

export function layOut(regionCount: number, labelChars: number): MapLayout {
  const rows = Math.floor(regionCount / 2);
  const hasTop = regionCount % 2 === 1;
  const steps = rows + (hasTop ? 0.5 : 0);
  const radiusX = Math.min(190, 40 + 10 * regionCount);
  const radiusY = Math.max(Math.min(radiusX, 150), (steps * ROW_PX) / 2);
  const [width, height] = [Math.ceil(labelChars * CHAR_PX), LABEL_HEIGHT_PX];
  const right = Array.from({ length: rows }, (_, row): Place => {
    const sine = (2 * (row + (hasTop ? 1 : 0.5))) / steps - 1;
    const [x, y] = [radiusX * Math.sqrt(1 - sine ** 2), radiusY * sine];
    return { x, y, anchor: "start", label: { x: x + GAP_PX, y: y - height / 2, width, height } };
  });
  const left = right.map(
    ({ x, y, label }): Place => ({ x: -x, y, anchor: "end", label: { ...label, x: -label.x - width } }),
  );
  const above = { x: -width / 2, y: -radiusY - GAP_PX - height, width, height };
  const top: Place[] = hasTop ? [{ x: 0, y: -radiusY, anchor: "middle", label: above }] : [];
  const places = [...top, ...right, ...left.reverse()];
  const x = Math.min(...places.map(({ label }) => label.x)) - GAP_PX;
  const y = Math.min(...places.map(({ label }) => label.y)) - GAP_PX;
  const bottom = Math.max(...places.map((place) => place.y)) + height / 2 + GAP_PX;
  return { frame: { x, y, width: -2 * x, height: bottom - y }, places };
}

/** Shortens a name in the middle, because the names of cloud regions differ at their ends. */
export function shortName(region: string): string {
  const half = NAME_CHARS_MAX / 2;
  return region.length <= NAME_CHARS_MAX ? region : `${region.slice(0, half - 1)}…${region.slice(-half)}`;
}

export interface Curve {
  /** For an SVG path. */
  readonly path: string;
  /** Returns an SVG transform that puts an arrow at this fraction of the curve, and rotates it in the curve's
   *  direction. */
  arrowAt(share: number): string;
}

/** How far a curve's control point lies towards the centre. A straight line between near regions would touch those between them. */
const BEND_PX = 70;

export function curveBetween(from: Point, to: Point, isBent: boolean): Curve {
  const middle = between(from, to, 0.5);
  const bendPx = Math.min(BEND_PX, 1.5 * Math.hypot(to.x - from.x, to.y - from.y));
  const control = between(middle, { x: 0, y: 0 }, isBent ? Math.min(0.6, bendPx / Math.hypot(middle.x, middle.y)) : 0);
  return {
    path: `M${from.x} ${from.y}Q${control.x} ${control.y} ${to.x} ${to.y}`,
    arrowAt(share: number): string {
      const [a, b] = [between(from, control, share), between(control, to, share)];
      const { x, y } = between(a, b, share);
      return `translate(${x} ${y}) rotate(${(Math.atan2(b.y - a.y, b.x - a.x) * 180) / Math.PI})`;
    },
  };
}

function between(a: Point, b: Point, share: number): Point {
  return { x: a.x + (b.x - a.x) * share, y: a.y + (b.y - a.y) * share };
}
