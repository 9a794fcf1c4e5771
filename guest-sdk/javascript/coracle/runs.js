// Splits long arrays and objects into runs of items, so that saving and loading never hold a large state in one string.
// Runs are delimited by whitespace that other JSON parsers ignore, shown here as `_`: `[_1,2,_3,4_]`.

/** The run delimiter. JSON strings cannot contain these characters, and no JSON writer emits this sequence. */
export const EDGE = "\r\t\r";

/** The number of characters after which a run ends. */
export const RUN = 65_536;

/** Stores the text of long collections. The enclosing text contains only an index between two NUL characters. */
export class Runs {
  /** @type {string[][]} */
  kept = [];

  /** @param {"[]" | "{}"} brackets */
  begin(brackets) {
    return new Items(this, brackets);
  }

  /**
   * Returns the chunks of a text, with each placeholder replaced by its stored chunks.
   * @param {string} text
   * @param {string[]} parts
   */
  expanded(text, parts = []) {
    const pieces = text.includes("\0") ? text.split("\0") : [text];
    pieces.forEach((piece, at) => {
      if (at % 2 === 0) parts.push(piece);
      else for (const part of this.kept[Number(piece)]) this.expanded(part, parts);
    });
    return parts;
  }
}

/** One list or object that is being written. */
class Items {
  /** @type {string[]} */
  #texts = [];
  #size = 0;
  /** @type {string[] | undefined} */
  #parts;

  /** @param {Runs} runs @param {string} brackets */
  constructor(runs, brackets) {
    this.runs = runs;
    this.brackets = brackets;
  }

  /** @param {string} text One item or member, or several. */
  add(text) {
    if (this.#size > RUN) {
      (this.#parts ??= [this.brackets[0] + EDGE]).push(this.#texts.join(), `,${EDGE}`);
      this.#texts = [];
      this.#size = 0;
    }
    this.#texts.push(text);
    this.#size += text.length;
  }

  end() {
    if (!this.#parts) return this.brackets[0] + this.#texts.join() + this.brackets[1];
    this.#parts.push(this.#texts.join(), EDGE + this.brackets[1]);
    return `\0${this.runs.kept.push(this.#parts) - 1}\0`;
  }
}
