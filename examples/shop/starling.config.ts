import { counter, defineApp, map, mapOf } from "starlingdb/app";
import * as z from "zod";

export default defineApp({
  buckets: {
    shop: {
      records: {
        "product/": map({ name: z.string(), price: z.number().min(0), stock: counter() }),
        // The one cart of all visitors, with a counter for each product.
        "shared-cart": mapOf(counter()),
      },
    },
  },
});
