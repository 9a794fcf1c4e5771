let last = 0;

export default class Tickets {
  static command = String;

  sold = [];

  apply(name) {
    this.sold.push({ number: ++last, name });
  }

  query() {
    return this.sold.length;
  }
}
