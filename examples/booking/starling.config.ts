import { counter, defineApp, hold } from "starlingdb/app";
import * as z from "zod";

export default defineApp({
  buckets: {
    bookings: {
      records: {
        // How many places are free.
        "day/": counter({ min: 0 }),
        "hold/": hold(),
        // One JSON value, which is always replaced as a whole.
        "booking/": z.object({
          customer: z.string(),
          day: z.string(),
          places: z.int().positive(),
          payment: z.string(),
          isCancelled: z.boolean(),
        }),
      },
    },
  },
});
