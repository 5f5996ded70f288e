// The booking system at a command line. `STARLING_NODES`: the nodes' addresses, the nearest region first.

import { mkdir, writeFile } from "node:fs/promises";
import { connect, StarlingError } from "starlingdb/client";
import { type Booking, cancel, confirm, hold, openDay, release } from "./bookings.ts";
import app from "./starling.config.ts";
import { mailBookings } from "./worker.ts";

const { STARLING_NODES = "http://127.0.0.1:7001,http://127.0.0.1:7011" } = process.env;
const bookings = connect({ nodes: STARLING_NODES.split(",") }).bucket(app.buckets.bookings);

const USAGE = `open DAY PLACES
hold DAY PLACES            for ten minutes; prints the ID of the booking
confirm ID CUSTOMER PAYMENT
release ID                 what is held
cancel ID                  what is confirmed
free                       of each day
mail FOLDER                writes a mail for each booking there, until Ctrl-C`;

async function run(command = "", first = "", second = "", third = ""): Promise<void> {
  if (command === "open") await openDay(bookings, first, Number(second));
  else if (command === "hold") {
    const id = crypto.randomUUID();
    await hold(bookings, id, { day: first, places: Number(second), ttl: "10m" });
    console.log(id);
  } else if (command === "confirm") await confirm(bookings, first, { customer: second, payment: third });
  else if (command === "release") await release(bookings, first);
  else if (command === "cancel") await cancel(bookings, first);
  else if (command === "free") for await (const [day, free] of bookings.entries("day/")) console.log(day, free);
  else if (command === "mail") await mailInto(first);
  else console.log(USAGE);
}

/** Each mail is a file, so that one that is sent again is no second one. */
async function mailInto(folder: string): Promise<void> {
  await mkdir(folder, { recursive: true });
  const mail = (id: string, { customer, day, places, isCancelled }: Booking): Promise<void> => {
    const what = isCancelled ? "cancelled" : "booked";
    return writeFile(`${folder}/${id}-${what}.txt`, `To: ${customer}\n\n${places} places on ${day} are ${what}.\n`);
  };
  await mailBookings(bookings, `${folder}/token`, mail);
}

try {
  await run(...process.argv.slice(2));
} catch (error) {
  // `out-of-bounds`: so many aren't free; `no-bounds`: nobody opened that day; `hold-ended`: ten minutes are over.
  console.error(error instanceof StarlingError ? `${error.slug}: ${error.message}` : String(error));
  process.exitCode = 1;
}
