import { counter, defineApp, mapOf } from "starlingdb/app";
import * as z from "zod";

export default defineApp({
  buckets: {
    market: {
      records: {
        "stock/": counter({ min: 0 }),
        // A counter for each product.
        "cart/": mapOf(counter()),
        "note/": z.string().max(200),
      },
    },
  },
  roles: { shopper: ["write:market/stock/", "write:market/cart/{sub}", "write:market/note/{sub}"] },
});
