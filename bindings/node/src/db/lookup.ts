// Reads the row of a call or a job, whenever the engine interrupts the begin of a run for that.

import type { Connection } from "../connection";
import type { Reply } from "../message";
import { invoke } from "../native";
import type { Use } from "./database";
import { describeDriver, noteSchema, runAlone } from "./phases";
import type { Scope } from "./scope";
import { isPoolWaitLimited } from "./transaction";

/** What a reply starts with if it is a lookup. Every other one starts with a flag. */
const LOOKUP = 2;

/** @internal */
export interface Reader {
  readonly client: Connection;
  /** The call's key or the job's name. */
  readonly name: string;
  readonly use: Use;
  /** The work in whose transaction the row is read. */
  readonly parent?: Scope | undefined;
  /** Ends the read. Without `onFailure`, it also ends the begin. */
  readonly waiting: AbortSignal | undefined;
  /** Takes the error of a read, after which the engine goes on. */
  readonly onFailure?: (error: unknown) => void;
}

async function look(lookup: number, millis: number, { name, use, parent, waiting }: Reader): Promise<void> {
  const handle = invoke("newLookupTransaction", lookup, describeDriver(use.pool)).number();
  noteSchema(handle, use.pool);
  if (parent) {
    await parent.outer.runPhase(handle, "look");
  } else {
    const wait = isPoolWaitLimited(use) ? { name, millis, own: use.wait } : undefined;
    await runAlone(use.pool, handle, "look", wait, waiting);
  }
}

/**
 * Takes the reply of a begin, and returns the first that is no lookup.
 * @internal
 */
export async function answerLookups(first: Reply, reader: Reader): Promise<Reply> {
  const { client, waiting, onFailure } = reader;
  let reply = first;
  while (reply.skipNumber(LOOKUP)) {
    const lookup = reply.number();
    try {
      await look(lookup, reply.duration() ?? 0, reader).catch(onFailure);
      reply = await client.callOn("continueLookup", lookup, undefined, onFailure ? undefined : waiting);
    } finally {
      invoke("endLookup", lookup);
    }
  }
  return reply;
}
