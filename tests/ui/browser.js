// Drives headless Chromium. A test fails if its page throws, violates the content security policy, or contacts another
// origin.

/** @import { TestContext } from "node:test" */
/** @import { Browser, Locator, Page } from "playwright-core" */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { chromium } from "playwright-core";
import { TIMEOUT_MS, eventually } from "./nodes.js";

const WIDE = { width: 1280, height: 860 };
const NARROW = { width: 360, height: 740 };

export function launch() {
  const executablePath = process.env.PATH?.split(delimiter)
    .map((directory) => join(directory, "chromium"))
    .find(existsSync);
  assert.ok(executablePath, "chromium is not on PATH: apt-get install chromium");
  const args = [
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--no-proxy-server",
    "--host-resolver-rules=MAP *.test 127.0.0.1",
    "--disable-lcd-text",
    "--font-render-hinting=none",
  ];
  return chromium.launch({ executablePath, args });
}

/**
 * Opens `link` in a new browser context, which closes when the test ends.
 * @param {TestContext} t @param {Browser} browser @param {string} link
 */
export async function open(t, browser, link) {
  const context = await browser.newContext({ viewport: WIDE, reducedMotion: "reduce", ignoreHTTPSErrors: true });
  context.setDefaultTimeout(TIMEOUT_MS);
  const page = await context.newPage();
  /** @type {unknown[]} */
  const faults = [];
  page.on("pageerror", (error) => faults.push(error));
  page.on("request", (request) => new URL(request.url()).origin === new URL(link).origin || faults.push(request.url()));
  page.on("console", (message) => message.text().startsWith("violated ") && faults.push(message.text()));
  await page.addInitScript(() =>
    document.addEventListener("securitypolicyviolation", (event) => console.log(`violated ${event.violatedDirective}`)),
  );
  t.after(async () => {
    await context.close();
    assert.deepEqual(faults, []);
  });
  await page.goto(link);
  await page.locator("h1").waitFor();
  return new Console(page, faults);
}

/** A page object for the console. While a dialog is open, lookups are limited to that dialog. */
export class Console {
  /** @param {Page} page @param {unknown[]} faults */
  constructor(page, faults) {
    this.page = page;
    this.faults = faults;
    this.front = page.locator("body, dialog[open]").last();
  }

  /** Opens another tab of the same browser. @param {string} url */
  async tab(url) {
    const page = await this.page.context().newPage();
    page.on("pageerror", (error) => this.faults.push(error));
    await page.goto(url);
    return new Console(page, this.faults);
  }

  /** @param {string} address */
  async go(address) {
    await this.page.evaluate(
      (hash) =>
        new Promise((done) => {
          if (location.hash === hash) return done(null);
          addEventListener("hashchange", () => done(null), { once: true });
          location.hash = hash;
        }),
      `#/${address}`,
    );
  }

  /** @param {string} name */
  button(name, within = this.front) {
    return within.getByRole("button", { name, exact: true });
  }

  /** @param {string} name */
  press(name, within = this.front) {
    return this.button(name, within).click();
  }

  /** @param {string} label The first words of the field's label. */
  field(label) {
    const has = this.page.locator("span").filter({ hasText: new RegExp(`^${label}\\b`) });
    return this.front.locator("label").filter({ has }).locator("input, select, textarea");
  }

  /** @param {Record<string, string>} values */
  async fill(values) {
    for (const [label, value] of Object.entries(values)) await this.field(label).fill(value);
  }

  /** @param {string} name */
  part(name) {
    return this.front.getByLabel(name, { exact: true });
  }

  /** @param {string} hasText */
  row(hasText) {
    return this.page.locator("tbody tr").filter({ hasText }).first();
  }

  /**
   * Waits for text to appear. Each run of whitespace counts as one space.
   * @param {string | RegExp} wanted @param {Locator} within
   */
  sees(wanted, within = this.front) {
    return eventually(async () => {
      const text = (await within.allInnerTexts()).join(" ").replace(/\s+/g, " ");
      assert.ok(
        typeof wanted === "string" ? text.includes(wanted) : wanted.test(text),
        `no ${wanted} in: ${text.slice(0, 2000)}`,
      );
    });
  }

  /**
   * Checks that the page fits a wide and a narrow screen, shows no missing value, and names its controls.
   * Saves screenshots if CORACLE_PICTURES names a directory.
   * @param {string} name
   */
  async inspect(name) {
    const { page } = this;
    await page.locator(".loading").first().waitFor({ state: "detached" });
    assert.doesNotMatch(await this.front.innerText(), /undefined|NaN|\[object /);
    assert.equal(await page.locator(":is(input, select, textarea):not(label *, [aria-label])").count(), 0);
    for (const variant of ["narrow", "dark", "light"]) {
      await page.setViewportSize(variant === "narrow" ? NARROW : WIDE);
      await page.emulateMedia({ colorScheme: variant === "dark" ? "dark" : "light" });
      const directory = process.env.CORACLE_PICTURES;
      if (directory) await page.screenshot({ path: join(directory, `${name}-${variant}.png`), fullPage: true });
      const tooWide = await page
        .locator("html, dialog, .card")
        .evaluateAll((all) =>
          all
            .filter((element) => element.scrollWidth > element.clientWidth + 1)
            .map((element) => element.className || element.tagName),
        );
      assert.deepEqual(tooWide, [], `${name}, ${variant}`);
    }
  }
}
