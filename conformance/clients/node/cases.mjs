// Cases of the smoke tests: one line each on standard output, exit status 1 if one failed.
import { wsconnect } from "@nats-io/nats-core";
import { connect as tcpconnect } from "@nats-io/transport-node";
import WebSocket from "ws";

export const servers = process.argv[2];

// connect goes over TCP or WebSocket, as the URL says.
export const connect = servers.startsWith("ws") ? wsconnect : tcpconnect;
globalThis.WebSocket ??= WebSocket; // older Node has none

let passed = 0, failed = 0;

export async function test(name, body) {
  const timer = setTimeout(() => { console.log(`FAIL ${name}: no end within 30 s`); process.exit(1); }, 30_000);
  try {
    await body();
    passed++;
    console.log(`ok ${name}`);
  } catch (err) {
    failed++;
    console.log(`FAIL ${name}: ${err.stack ?? err}`);
  } finally {
    clearTimeout(timer);
  }
}

export function equal(got, want, what) {
  if (got !== want) throw new Error(`${what}: got ${got}, want ${want}`);
}

// take is the next n of what an iterator gives.
export async function take(sub, n) {
  const out = [];
  for await (const m of sub) {
    out.push(m);
    if (out.length === n) break;
  }
  return out;
}

export function summary() {
  console.log(`${passed} passed, ${failed} failed`);
  process.exit(failed ? 1 : 0);
}
