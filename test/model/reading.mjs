// Reading one key: the join of several owners' answers, and what a session token asks of the node that answers.

import { covers, leafOf, reaches, rowAt } from "./partition.mjs";

/** @typedef {{row: import('./partition.mjs').Row, vector: import('./vectors.mjs').Vector}} Answer */

/** A dot shows if it is live in an answer and no other answer knows it as gone.
 *  Absence counts only from a vector that the one who has the dot doesn't reach: else the row was lost there.
 *  @param {Answer[]} answers */
export function joinAnswers(answers) {
  const shown = new Map(answers.flatMap(({ row }) => [...row.live]));
  const isGone = (dot) =>
    answers.some(
      ({ row, vector }) =>
        !row.live.has(dot) &&
        (row.stubs.has(dot) ||
          (covers(vector, dot) && !answers.some((other) => other.row.live.has(dot) && reaches(other.vector, vector)))),
    );
  for (const dot of shown.keys()) if (isGone(dot)) shown.delete(dot);
  return shown;
}

/** Whether this node may answer a client with this token. It must know the token's vector, and each dot that the
 *  client was shown. */
export const mayAnswer = (p, key, token) =>
  !p.damaged.has(leafOf(key)) &&
  reaches(p.vector, token.vector) &&
  [...(token.dots.get(key) ?? [])].every((dot) => knows(p, key, dot));
const knows = (p, key, dot) => covers(p.vector, dot) || rowAt(p, key).live.has(dot) || rowAt(p, key).stubs.has(dot);
