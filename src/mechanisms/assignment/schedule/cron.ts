/**
 * Parses cron expressions with croner. Clients load this module lazily, for their first cron
 * schedule. Processes that fire the backend's deadlines load it at startup.
 */
import { Cron, CronPattern } from "croner";
import { dateOf } from "../../kit/values/date-of.ts";
import { onceInZone } from "./fixed-times.ts";
import type { NextTime } from "./times.ts";

/**
 * Parsed cron expressions, keyed by time zone and expression. This avoids parsing again each time a
 * schedule fires.
 */
const PARSED = new Map<string, NextTime>();
/** A parsed expression takes 85 kB. */
const PARSED_MAX = 100;
const WEEKDAYS = ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"];
/** Croner knows only the first three letters of these. */
const WHOLE_NAME =
  /\b((sun|mon|tues|wednes|thurs|fri|satur)day|january|february|march|april|june|july|august|september|october|november|december)\b/gi;
/** A weekday's number. A number after `/` or `#` is a count. */
const WEEKDAY_NUMBER = /(?<![/#\d])\d+/g;

/**
 * Returns the planned times of a cron expression. The expression has five fields, or six with
 * seconds first. Throws croner's error for an invalid expression or time zone.
 */
export function cronTimes(cron: string, timeZone: string): NextTime {
  const key = `${timeZone}\n${cron}`;
  const next = PARSED.get(key) ?? parse(cron, timeZone);
  if (PARSED.size >= PARSED_MAX) PARSED.clear();
  PARSED.set(key, next);
  return next;
}

function parse(given: string, timeZone: string): NextTime {
  const cron = given.replaceAll(WHOLE_NAME, (name) => name.slice(0, 3));
  // Croner also accepts dates and aliases such as @daily. Reject the dates.
  if (cron.includes(":")) throw new TypeError("a date is not a cron expression");
  const fields = cron.trim().split(/\s+/);
  if (fields.length === 5 || fields.length === 6) {
    requireQuestionMarksInDays(fields);
    requireOneReadingOfDays(fields);
  }
  // As in cron(8), an expression has fixed times unless its minute or hour begins with a star.
  const hasFixedTimes = fields.length > 1 && !fields.slice(-5, -3).some((each) => each[0] === "*");
  // UTC needs no time zone data, which is slow to load and to consult. Croner keeps a formatter for
  // each spelling of a zone forever.
  const zone =
    timeZone === "UTC" || hasFixedTimes ? { utcOffset: 0 } : { timezone: timeZone.toLowerCase() };
  // Croner calls a step from a number, such as 0/15, sloppy.
  const parsed = new Cron(cron, { ...zone, mode: "5-or-6-parts", sloppyRanges: true });
  if (fields.length === 6 && fields[3] === "?") requireOneReadingOfWeekdays(fields);
  const next: NextTime = (after) => parsed.nextRun(dateOf(after))?.getTime();
  return hasFixedTimes && timeZone !== "UTC" ? onceInZone(next, timeZone) : next;
}

/**
 * Croner accepts `?` in any field, but it has a meaning only for days. An AWS expression has six
 * fields with the year last, and always has a `?`. Read with seconds first, its `?` is misplaced.
 */
function requireQuestionMarksInDays(fields: readonly string[]): void {
  const days = [fields.length - 3, fields.length - 1];
  if (fields.every((field, i) => !field.includes("?") || days.includes(i))) return;
  const rule = "? can stand only for the day of the month or the day of the week";
  const readings =
    "Six fields begin with seconds here, but end with the year at AWS. To convert an AWS expression, remove the year and write weekdays as names";
  throw new TypeError(fields.length === 6 ? `${rule}. ${readings}` : rule);
}

/** If a day field is a star with a step, Vixie cron requires both day fields, and croner either. */
function requireOneReadingOfDays(fields: readonly string[]): void {
  const [day = "", month = "", weekday = ""] = fields.slice(-3);
  const has = (pattern: RegExp): boolean => pattern.test(day) || pattern.test(weekday);
  if (!has(/^\*\//) || has(/^[*?]$/) || weekday.startsWith("+")) return;
  const time = fields.slice(0, -3).join(" ");
  const both = `${time} ${day} ${month} +${weekday}`;
  const either = `${time} ${day.replace(/^\*/, "1-31")} ${month} ${weekday.replace(/^\*/, "0-6")}`;
  throw new TypeError(
    `its day fields have two readings. Write "${both}" if both must match, as in a crontab, or "${either}" if either is enough`,
  );
}

/**
 * Quartz counts weekdays from Sunday as 1, and croner from Sunday as 0. Quartz accepts a weekday only
 * with six fields and `?` as the day of the month, and it has neither weekday 0 nor `+`.
 */
function requireOneReadingOfWeekdays(fields: readonly string[]): void {
  const weekday = fields[5] ?? "";
  if (weekday.startsWith("+") || weekday.match(WEEKDAY_NUMBER)?.some((n) => Number(n) === 0))
    return;
  const spell = (sunday: number): string => {
    const nameOf = (n: string): string => WEEKDAYS[(Number(n) - sunday) % 7] ?? n;
    // Croner reads a range that ends with SUN as ending with 7.
    const names = weekday.replace(WEEKDAY_NUMBER, nameOf).replaceAll("SUN-SUN", "SUN");
    return [...fields.slice(0, 5), names].join(" ");
  };
  const [unix, quartz] = [spell(0), spell(1)];
  const daysOf = (cron: string): string =>
    new CronPattern(cron, undefined, { sloppyRanges: true }).dayOfWeek.join();
  if (daysOf(unix) === daysOf(quartz)) return;
  throw new TypeError(
    `its weekday has two readings. Write "${quartz}" if 1 is Sunday, as in Quartz, or "${unix}" if 1 is Monday, as in Unix cron`,
  );
}
