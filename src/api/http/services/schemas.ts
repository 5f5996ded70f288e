import { z } from "@hono/zod-openapi";

// Schemas of the responses about services, locks and leases.

const status = z.enum(["passing", "warning", "critical"]);

const instance = z.object({
  service: z.string(),
  id: z.string(),
  datacenter: z.string(),
  address: z.string(),
  port: z.int(),
  tags: z.array(z.string()),
  status: status.openapi({ description: "The worst status of the checks; critical also if the owner is down." }),
  node: z.string().openapi({ description: "The owner, which runs the checks." }),
  nodeIs: z.enum(["up", "down", "doubtful", "cut"]),
  checks: z.array(z.object({ check: z.string(), kind: z.enum(["ttl", "http", "tcp"]), status, output: z.string() })),
});
export const services = z.object({ instances: z.array(instance) }).openapi("Services");

const held = { holder: z.string(), expires: z.string() };
export const lock = z.object({ lock: z.string(), claims: z.array(z.object(held)) }).openapi("Lock");
export const lease = z.object({ lock: z.string(), lease: z.string(), ...held }).openapi("Lease");
