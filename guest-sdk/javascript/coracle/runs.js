// Writes long lists and objects in runs of items, so that neither a save nor a load has a large state in one text.
//
// A blank that JSON allows stands around each run, and only this SDK looks for it: `[_1,2,_3,4_]`.

/** No string of JSON has these characters, and no printer this sequence. */
export const EDGE = "\r\t\r";

/** The letters after which a run ends. */
export const RUN = 65_536;

/** Keeps what is long. In the text around it stands only its number, between two NULs. */
export class Runs {
  /** @type {string[][]} */
  kept = [];

  /** @param {"[]" | "{}"} brackets */
  begin(brackets) {
    return new Items(this, brackets);
  }

  /**
   * The parts of a text, with all that is kept for it.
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
