// Turns the transactions that the work begins on `tx`, as an ORM does, into savepoints.

import { databaseError } from "../errors";
import { Request } from "../message";
import { invoke, NO_HANDLE } from "../native";
import type { Outer } from "./outer";
import type { Control } from "./statement";

interface Savepoint {
  /** The statements that stand in for the work's `COMMIT` and `ROLLBACK`. */
  readonly commit: string;
  readonly rollback: string;
  /** Notes that the work that has joined since is undone. */
  readonly undoJoined: () => void;
}

const ONE_AT_A_TIME = "await each transaction or nested call on tx before you start the next";

/** Makes the names differ within each transaction. */
let count = 0;

/**
 * The open transactions of one piece of work.
 * @internal
 */
export class Savepoints {
  readonly #outer: Outer;
  readonly #isJoinedWorkRunning: () => boolean;
  readonly #open: Savepoint[] = [];
  /** With two open at a time, nothing tells which of them a `ROLLBACK` means. */
  #haveOverlapped = false;

  constructor(outer: Outer, isJoinedWorkRunning: () => boolean) {
    this.#outer = outer;
    this.#isJoinedWorkRunning = isJoinedWorkRunning;
  }

  /** Runs the statement that stands in for the work's own, and returns the driver's result. */
  async run(control: Control): Promise<unknown> {
    if (control === "other") {
      const hint = "send a plain BEGIN, COMMIT or ROLLBACK by itself, and set the isolation level on the pool";
      throw this.#refuse("the work's statement would end or change the transaction of db", hint);
    }
    if (this.#isJoinedWorkRunning()) {
      throw this.#refuse("the work has begun or ended a transaction while a nested call was using tx", ONE_AT_A_TIME);
    }
    if (control === "begin") {
      return await this.#begin();
    }
    const savepoint = this.#open.pop();
    if (savepoint === undefined) {
      const hint = "remove the statement: the transaction commits if the work returns, and rolls back if it throws";
      throw this.#refuse(`the work has sent ${control.toUpperCase()} without a BEGIN of its own`, hint);
    }
    return await (control === "commit" ? this.#commit(savepoint) : this.#rollBack(savepoint));
  }

  /** Keeps half of a transaction from committing with the work. */
  checkEnded(): void {
    if (this.#open.length > 0) {
      throw this.#refuse("the work has returned before a transaction that it began has ended", ONE_AT_A_TIME);
    }
  }

  async #begin(): Promise<unknown> {
    const reply = invoke("savepointSql", NO_HANDLE, new Request().number(++count));
    const [begin, commit, rollback] = [reply.text(), reply.text(), reply.text()];
    this.#haveOverlapped = this.#open.length > 0;
    this.#open.push({ commit, rollback, undoJoined: this.#outer.mark() });
    return await this.#outer.session.query(begin);
  }

  async #commit(savepoint: Savepoint): Promise<unknown> {
    try {
      return await this.#outer.session.query(savepoint.commit);
    } catch (error) {
      // An ORM rolls back next.
      this.#open.push(savepoint);
      throw error;
    }
  }

  async #rollBack({ rollback, undoJoined }: Savepoint): Promise<unknown> {
    if (this.#haveOverlapped) {
      throw this.#refuse("the work has rolled back one of several transactions that were open on tx", ONE_AT_A_TIME);
    }
    undoJoined();
    try {
      return await this.#outer.session.query(rollback);
    } catch (error) {
      this.#outer.spoil(error);
      throw error;
    }
  }

  /** An ORM may swallow the error, so the transaction fails too. */
  #refuse(problem: string, hint: string): Error {
    const error = databaseError(problem, hint);
    this.#outer.spoil(error);
    return error;
  }
}
