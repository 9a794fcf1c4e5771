// Installs the web APIs that QuickJS lacks. The build runs this module before all other code.

import { structuredClone } from "./web/clone.js";
import { installDate } from "./web/date-class.js";
import { INTL } from "./web/intl.js";
import { LOCALE_METHODS } from "./web/locale.js";
import { URLSearchParams } from "./web/search.js";
import { installSort } from "./web/sort.js";
import { TextDecoder, TextEncoder } from "./web/text.js";
import { URL } from "./web/url.js";

Object.assign(globalThis, { Intl: INTL, structuredClone, TextDecoder, TextEncoder, URL, URLSearchParams });
installDate();
installSort();

for (const [prototype, methods] of LOCALE_METHODS) {
  for (const [name, value] of Object.entries(methods)) {
    Object.defineProperty(prototype, name, { value, writable: true, configurable: true });
  }
}
