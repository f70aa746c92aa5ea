/** The console follows the system's light or dark theme, unless the user has chosen the other. */

const KEY = "quorate-theme";
const { dataset } = document.documentElement;

export function restoreTheme(): void {
  dataset["theme"] = localStorage.getItem(KEY) ?? "";
}

export function switchTheme(): void {
  const other = matchMedia("(prefers-color-scheme: dark)").matches ? "light" : "dark";
  localStorage.setItem(KEY, dataset["theme"] === other ? "" : other);
  restoreTheme();
}
