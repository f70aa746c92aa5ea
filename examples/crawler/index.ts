/**
 * The crawler's environment: sites that grow while they are crawled, and an archive. The invariant
 * is checked against their logs.
 */
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { startJsonService } from "../json-service.ts";
import type { Example, Outside } from "../runner.ts";
import { CRAWL_DELAY_MS, domainOf, SEEDS } from "./sites.ts";

class Web {
  /** The start pages, and every page that a response has linked to. */
  readonly pages = [...SEEDS];
  readonly violations: string[] = [];
  isGrowing = true;
  readonly #links = new Map<string, readonly string[]>();
  /** The times of the last two requests to each domain. */
  readonly #requests = new Map<string, readonly number[]>();

  /** Records a request and returns the page's links. A page always has the same links. */
  get(page: string): readonly string[] {
    const domain = domainOf(page);
    const now = performance.now();
    const [last = -Infinity, beforeLast = -Infinity] = this.#requests.get(domain) ?? [];
    if (now - beforeLast < CRAWL_DELAY_MS) this.violations.push(`${domain} was crawled too fast`);
    this.#requests.set(domain, [now, last]);
    const links = this.#links.get(page) ?? this.#newLinks(domain);
    this.#links.set(page, links);
    return links;
  }

  /**
   * Returns links to two known pages on any site. While the sites grow, adds a link to a new page
   * on `domain`.
   */
  #newLinks(domain: string): readonly string[] {
    const known = (): string => this.pages[Math.floor(Math.random() * this.pages.length)] ?? "";
    const links = [known(), known()];
    if (!this.isGrowing) return links;
    const fresh = `${domain}/${this.pages.length}`;
    this.pages.push(fresh);
    return [...links, fresh];
  }
}

const crawler: Example = {
  invariant: "each linked page is stored exactly once, and no site is crawled too fast",
  processes: 3,
  async begin(): Promise<Outside> {
    const web = new Web();
    /** The archive keeps one copy of a page for each visit. */
    const copies = new Map<string, Set<string>>();
    const sites = await startJsonService((path) => web.get(path.slice(1)));
    const archive = await startJsonService((_, body) => {
      const { page, visit } = body as { readonly page: string; readonly visit: string };
      copies.set(page, (copies.get(page) ?? new Set<string>()).add(visit));
    });
    const missing = (): readonly string[] => web.pages.filter((page) => !copies.has(page));
    return {
      environment: { WEB: sites.url, ARCHIVE: archive.url },
      // If a page is lost, this never finishes, and the runner reports a violation.
      load: async (stop) => {
        await once(stop, "abort");
        web.isGrowing = false;
        while (missing().length > 0) await sleep(100);
      },
      operations: () => copies.size,
      violations: () => [
        ...web.violations,
        ...[...copies]
          .filter(([, { size }]) => size > 1)
          .map(([page]) => `${page} was stored twice`),
      ],
      unfinished: () => missing().map((page) => `${page} is not stored`),
      end: async () => void (await Promise.all([sites.close(), archive.close()])),
    };
  },
};

export default crawler;
