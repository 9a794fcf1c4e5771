// Prints the names of the groups, or the answer to a query, under Node.js.

import Cases, { GROUPS } from "./main.js";

// The build gives every plugin this value.
process.env.NODE_ENV = "production";

const [request] = process.argv.slice(2);
console.log(request ? new Cases().query(request) : Object.keys(GROUPS).join("\n"));
