// The selection, which lives in the URL's fragment so that links, reloading and the Back button work.

export const pick = (from, ...names) =>
  Object.fromEntries(names.filter((name) => from[name]).map((name) => [name, from[name]]));

export function readSelection() {
  const found = Object.fromEntries(new URLSearchParams(location.hash.slice(1)));
  for (const name of ["seq", "before"]) found[name] = /^\d{1,16}$/.test(found[name]) ? Number(found[name]) : 0;
  return found;
}

const encode = (selection) => `#${new URLSearchParams(pick(selection, ...Object.keys(selection)))}`;

function navigate(selection, movesFocus) {
  if (encode(selection) !== location.hash) history.pushState(null, "", encode(selection));
  dispatchEvent(new CustomEvent("selection", { detail: { movesFocus } }));
}

export const changeSelection = (changes) => navigate({ ...readSelection(), ...changes }, false);
// Typing adds no entry to the browser's history.
export const replaceSelection = (changes) => history.replaceState(null, "", encode({ ...readSelection(), ...changes }));
export const selectServer = (server) => navigate({ server }, false);

export function select(thing, movesFocus = true) {
  const old = readSelection();
  const inStream = thing.stream === old.stream ? ["find_item", "before"] : [];
  navigate({ ...pick(old, "server", "symptom", "find_stream", ...inStream), ...thing }, movesFocus);
}

let token = "";

// The token leaves the URL, so that a copied link or a screenshot does not reveal it. Other tabs find it in the storage.
export function takeToken() {
  const { token: given, ...rest } = readSelection();
  if (given) history.replaceState(null, "", encode(rest));
  token = given || token;
  try {
    if (given) localStorage.setItem("token", given);
    return localStorage.getItem("token") ?? token;
  } catch {
    return token; // The browser blocks the storage.
  }
}
