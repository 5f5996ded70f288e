import { importsOf, type Source } from "./tree.ts";

/** The rooms of large folders, from the top floor down. A file may import its own room and the floors below it, also for types alone.
 *  `.` is what lies in the folder itself and is not named. */
export const FLOORS: Readonly<Record<string, readonly (readonly string[])[]>> = {
  "src/replication": [
    ["settling", "neighbours", "sealing"],
    ["."],
    ["shares", "upkeep", "carrying"],
    ["holders", "reading"],
    ["copy"],
    ["repair"],
    ["exchange"],
    ["writing"],
    ["requests", "ends", "holds", "limits"],
    ["rows"],
    ["terms"],
  ],
  "src/placement": [["."], ["buckets"], ["moving", "planning"], ["load"], ["sending"], ["holding"], ["map.ts"]],
  "src/http": [
    ["."],
    ["streams", "placement"],
    ["homes"],
    ["buckets", "documents", "conflicts", "queries", "security", "services"],
    ["cluster"],
    ["records"],
    ["api"],
    ["door"],
    ["call"],
    ["deps.ts"],
  ],
};

interface Place {
  readonly folder: string;
  readonly room: string;
  /** 0: the top floor; -1: none has this room. */
  readonly floor: number;
}

function placeOf(path: string): Place | null {
  const folder = Object.keys(FLOORS).find((name) => path.startsWith(`${name}/`));
  if (folder === undefined) return null;
  const [first = "", ...rest] = path.slice(folder.length + 1).split("/");
  const floors = FLOORS[folder] ?? [];
  const isNamed = rest.length > 0 || floors.some((rooms) => rooms.includes(first));
  const room = isNamed ? first : ".";
  return { folder, room, floor: floors.findIndex((rooms) => rooms.includes(room)) };
}

/** Files that stand on no floor, and imports that don't lead down. */
export function upwards(files: readonly Source[]): string[] {
  return files.flatMap((file) => {
    const from = placeOf(file.path);
    if (from === null) return [];
    if (from.floor < 0) return [`${file.path}: no floor has the room ${from.room}`];
    return importsOf(file)
      .filter(({ target }) => {
        const to = placeOf(target);
        return to?.folder === from.folder && to.room !== from.room && to.floor <= from.floor;
      })
      .map(({ target }) => `${file.path} → ${target}`);
  });
}

/** Files that lead back to themselves through their imports, types included, and those that lie between two such circles. */
export function inCircles(files: readonly Source[]): string[] {
  const left = new Map(files.map((file) => [file.path, new Set(importsOf(file).map(({ target }) => target))]));
  // A file that none imports, or that imports none, is in no circle.
  for (let size = -1; size !== left.size; ) {
    size = left.size;
    const imported = new Set([...left.values()].flatMap((targets) => [...targets]));
    for (const [path, targets] of left)
      if (!imported.has(path) || ![...targets].some((target) => left.has(target))) left.delete(path);
  }
  return [...left.keys()].sort();
}
