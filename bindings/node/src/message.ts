// The bytes that TypeScript and Rust exchange: big-endian 64-bit numbers, and UTF-8 text after its length.
// `message.rs` in `bindings/native` is the other side.

const WORD = 2 ** 32;
const NUMBER_BYTES = 8;
const NANOS_PER_MILLI = 1e6;
/** Stands for a duration or a text that is not set. */
const ABSENT = -1;
/** The first byte of a reply that has a result. */
const DONE = 0;
/** An acquire takes about 120 bytes besides its name and note. */
const INITIAL_BYTES = 256;

/** The arguments of an operation. */
export class Request {
  #bytes = Buffer.allocUnsafe(INITIAL_BYTES);
  #length = 0;

  get bytes(): Uint8Array {
    return this.#bytes.subarray(0, this.#length);
  }

  number(value: number): this {
    const at = this.#reserve(NUMBER_BYTES);
    const high = Math.floor(value / WORD);
    this.#bytes.writeInt32BE(high, at);
    this.#bytes.writeUInt32BE(value - high * WORD, at + 4);
    return this;
  }

  flag(value: boolean): this {
    return this.number(value ? 1 : 0);
  }

  duration(millis: number | undefined): this {
    return this.number(millis === undefined ? ABSENT : Math.round(millis * NANOS_PER_MILLI));
  }

  text(value: string | undefined): this {
    if (value === undefined) {
      return this.number(ABSENT);
    }
    const length = Buffer.byteLength(value);
    const at = this.number(length).#reserve(length);
    this.#bytes.write(value, at);
    return this;
  }

  /** Makes room for more bytes, and returns their offset. */
  #reserve(count: number): number {
    const at = this.#length;
    this.#length += count;
    if (this.#length > this.#bytes.length) {
      const larger = Buffer.allocUnsafe(2 * this.#length);
      this.#bytes.copy(larger, 0, 0, at);
      this.#bytes = larger;
    }
    return at;
  }
}

/** The result of an operation, or its error. Its values are read in order. */
export class Reply {
  readonly #bytes: Buffer;
  readonly isError: boolean;
  #at: number;

  constructor(bytes: Buffer, start: number) {
    this.#bytes = bytes;
    this.isError = bytes[start] !== DONE;
    this.#at = start + 1;
  }

  number(): number {
    const value = this.#bytes.readInt32BE(this.#at) * WORD + this.#bytes.readUInt32BE(this.#at + 4);
    this.#at += NUMBER_BYTES;
    return value;
  }

  /** Reads the next number only if it is this one, and returns whether it was. */
  skipNumber(expected: number): boolean {
    const isNext = this.number() === expected;
    if (!isNext) {
      this.#at -= NUMBER_BYTES;
    }
    return isNext;
  }

  flag(): boolean {
    return this.number() !== 0;
  }

  /** Reads a duration in milliseconds. */
  duration(): number | undefined {
    const nanos = this.number();
    return nanos === ABSENT ? undefined : nanos / NANOS_PER_MILLI;
  }

  text(): string {
    const length = this.number();
    const start = this.#at;
    this.#at += length;
    return this.#bytes.toString("utf8", start, this.#at);
  }

  list<T>(read: (reply: Reply) => T): T[] {
    const items: T[] = [];
    for (let left = this.number(); left > 0; left--) {
      items.push(read(this));
    }
    return items;
  }

  /** Reads a list of at most one text. */
  optionalText(): string | undefined {
    return this.list(() => this.text())[0];
  }
}
