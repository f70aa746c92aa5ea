/** The sites to crawl, and the delay that they require. */

export const SEEDS: readonly string[] = Array.from(
  { length: 40 },
  (_, at) => `site-${at + 1}.example/1`,
);

/**
 * The minimum time between two requests to one site. A killed worker's last request may arrive
 * late, so only three requests within this time count as a violation.
 */
export const CRAWL_DELAY_MS = 200;

export const domainOf = (page: string): string => page.slice(0, page.indexOf("/"));
