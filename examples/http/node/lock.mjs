// Holds a lock of `leasehold serve` during some work. main.mjs shows how to call it.
// Keep `wait` under five minutes, which is the timeout of Node's `fetch`.

import { setTimeout as sleep } from "node:timers/promises";

const server = "http://127.0.0.1:7070";
const auth = process.env.LOCK_SECRET ? { Authorization: `Bearer ${process.env.LOCK_SECRET}` } : {};

export async function withLock(name, { ttl, wait }, work) {
  const url = `${server}/v1/locks/${encodeURIComponent(name)}`;
  const sent = performance.now();
  const response = await fetch(url, { method: "POST", headers: auth, body: JSON.stringify({ ttl, wait }) });
  if (response.status !== 201) throw new Error(`not acquired: ${await response.text()}`);
  const grant = await response.json();
  const headers = { ...auth, Lease: grant.lease };
  const call = (method) => fetch(`${url}/lease`, { method, headers, signal: AbortSignal.timeout(5000) });

  const stop = new AbortController();
  const lose = () => stop.abort(new Error(`lost the lock ${name}`));
  let deadline, timer;
  function setDeadline(start, leftMs) {
    deadline = start + leftMs * 0.9;
    clearTimeout(timer);
    if (deadline <= performance.now()) lose();
    else timer = setTimeout(lose, deadline - performance.now()).unref();
  }
  async function renew() {
    await sleep(Math.max(0, deadline - performance.now()) / 3, null, { signal: stop.signal });
    const sent = performance.now();
    const response = await call("PUT");
    if (response.status === 410) lose();
    const body = await response.json();
    if (response.status === 200) setDeadline(sent, body.left_ms);
  }
  async function keepRenewing() {
    while (!stop.signal.aborted) await renew().catch(() => {}); // retry until the deadline
  }

  setDeadline(sent + grant.waited_ms, grant.left_ms);
  keepRenewing();
  try {
    stop.signal.throwIfAborted();
    return await work(grant.token, stop.signal);
  } finally {
    if (deadline <= performance.now()) lose(); // work that blocks the event loop also delays the timer
    const lost = stop.signal.reason;
    stop.abort();
    await call("DELETE").catch(() => {}); // if this fails, the lease expires
    // eslint-disable-next-line no-unsafe-finally -- the loss must replace the result or error of the work
    if (lost) throw lost;
  }
}
