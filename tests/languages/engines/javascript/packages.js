// Cases for time zones, through `Intl` and through mainstream packages.

import { TZDate } from "@date-fns/tz";
import { CronExpressionParser } from "cron-parser";
import { Cron } from "croner";
import dayjs from "dayjs";
import timezone from "dayjs/plugin/timezone.js";
import utc from "dayjs/plugin/utc.js";
import { DateTime } from "luxon";

dayjs.extend(utc);
dayjs.extend(timezone);

const ZONES = ["UTC", "America/New_York", "Europe/Kyiv", "Asia/Kolkata", "Australia/Lord_Howe", "Africa/Casablanca", "Mars/Olympus"];

/** Ordinary times, times in a gap and in a repeated hour, and one after the end of the embedded data. */
const TIMES = ["1975-06-01T09:00", "2030-07-01T09:00", "2030-03-10T02:30", "2030-11-03T01:30", "2130-07-01T09:00"];

const inAllZones = (run) => (check) => {
  for (const zone of ZONES) for (const time of TIMES) check(`${zone} ${time}`, () => run(zone, time));
};

export const PACKAGES = {
  luxon: inAllZones((zone, time) => {
    const start = DateTime.fromISO(time, { zone });
    const later = start.plus({ months: 6 }).startOf("day");
    return [start.toISO(), later.toISO(), start.toFormat("ccc d LLLL ZZZZ"), start.toLocaleString(DateTime.DATETIME_FULL)];
  }),

  "date-fns": inAllZones((zone, time) => {
    const [year, month, ...rest] = time.split(/\D/).map(Number);
    const date = new TZDate(year, month - 1, ...rest, zone);
    return [date.getTime(), date.getHours(), date.getTimezoneOffset()];
  }),

  dayjs: inAllZones((zone, time) => [dayjs.utc(time).tz(zone).format(), dayjs.tz(`${time.slice(0, 10)}T12:00`, zone).valueOf()]),

  "cron-parser": inAllZones((tz, time) => {
    const schedule = CronExpressionParser.parse("30 2 * * *", { tz, currentDate: new Date(`${time}Z`) });
    return schedule.take(2).map((date) => date.toISOString());
  }),

  croner: inAllZones((timezone, time) => new Cron("30 2 * * *", { timezone }).nextRuns(2, new Date(`${time}Z`))),
};
