// The loaded copies of the SDK. A unit test has several if it imports a machine from another project.

import { running } from "./effects.js";
import { Refusal, Wait } from "./endings.js";
import { world } from "./world.js";

const COPIES = Symbol.for("coracle.copies");

/** @type {{ running: typeof running, world: typeof world, Refusal: Function, Wait: Function }[]} */
export const copies = Reflect.get(globalThis, COPIES) ?? [];

copies.push({ running, world, Refusal, Wait });
Object.defineProperty(globalThis, COPIES, { value: copies });
