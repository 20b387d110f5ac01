// Numbers, sizes and times for people.

function scaled(value, units, step) {
  let at = 0;
  let size = Math.abs(value);
  while (size >= step && at < units.length - 1) {
    size /= step;
    at += 1;
  }
  const digits = at === 0 ? (size < 10 && !Number.isInteger(size) ? 1 : 0) : size < 10 ? 2 : size < 100 ? 1 : 0;
  return `${value < 0 ? "−" : ""}${size.toFixed(digits)}${units[at] && " "}${units[at]}`;
}

export const count = (value) => scaled(value, ["", "k", "M", "G", "T"], 1000);
export const bytes = (value) => scaled(value, ["B", "KB", "MB", "GB", "TB"], 1000);
export const perSecond = (value) => (value > 0 && value < 0.05 ? "<0.1" : count(value));
export const exact = (value) => value.toLocaleString("en");

export function milliseconds(value) {
  if (value >= 1000) return `${(value / 1000).toFixed(1)} s`;
  return value < 10 ? `${value.toFixed(value < 1 ? 2 : 1)} ms` : `${value.toFixed(0)} ms`;
}

export function duration(seconds) {
  const whole = Math.max(0, Math.floor(seconds));
  const parts = [
    [Math.floor(whole / 86400), "d"],
    [Math.floor(whole / 3600) % 24, "h"],
    [Math.floor(whole / 60) % 60, "m"],
    [whole % 60, "s"],
  ];
  const first = parts.findIndex(([value]) => value > 0);
  if (first < 0) return "0s";
  return parts.slice(first, first + 2).filter(([value]) => value > 0).map(([value, unit]) => value + unit).join(" ");
}

export const clock = (time) => new Date(time).toLocaleTimeString("en-GB");

// 2026-01-31 14:05:09, in the time zone of the browser
export const moment = (time) => new Date(time).toLocaleString("sv");
export const several = (number, noun) => `${exact(number)} ${noun}${Number(number) === 1 ? "" : "s"}`;
