// The light or dark theme, which follows the system setting unless the user overrides it.

const KEY = "coracle.theme";

export function restoreTheme() {
  document.documentElement.dataset.theme = localStorage.getItem(KEY) ?? "";
}

export function switchTheme() {
  const other = matchMedia("(prefers-color-scheme: dark)").matches ? "light" : "dark";
  if (document.documentElement.dataset.theme === other) localStorage.removeItem(KEY);
  else localStorage.setItem(KEY, other);
  restoreTheme();
}
