// The options of MiniSearch. The build indexes with them, and the browser searches with them.
import { stemmer } from "stemmer";

const STOP_WORDS = new Set(
  `a an and are as at be by can could do does for from how i if in into is it its me much my of on or our should so that
  the their them there they this to was we what when where which who why will with would you your`.split(/\s+/),
);

/** Most questions are about a task, which a guide explains. The first pattern that matches a page applies. */
const WEIGHTS = [
  [/^\/docs\/reference\/edge-cases\//, 0.4],
  [/^\/docs\/reference\//, 0.6],
  [/^\/docs\/internals\//, 0.4],
  [/^\/docs\//, 1],
  [/^/, 0.5],
];

export const miniSearch = {
  options: {
    // The indexed text still has HTML's entities.
    tokenize: (text) => text.split(/(?:&#?\w+;|[^\p{L}\p{N}])+/u),
    processTerm: (term) => (STOP_WORDS.has(term.toLowerCase()) ? null : stemmer(term)),
  },
  searchOptions: {
    combineWith: "OR",
    // `title` is a section's heading, and `titles` are the headings above it.
    boost: { title: 3, titles: 2, text: 1 },
    boostDocument: (id) => WEIGHTS.find(([pattern]) => pattern.test(id))[1],
    // Only the last word can be unfinished, and short words resemble too many others.
    prefix: (_term, i, terms) => i === terms.length - 1,
    fuzzy: (term) => (term.length > 5 ? 0.2 : false),
  },
};
