// Does some work under a lock. Start `leasehold serve`, then run `node main.mjs`.

import { setTimeout as sleep } from "node:timers/promises";
import { withLock } from "./lock.mjs";

await withLock("reports/daily", { ttl: "2m", wait: "10s" }, async (token, signal) => {
  console.log(`working with token ${token}`);
  await sleep(100, null, { signal }); // pass the signal to everything that the work awaits
});
