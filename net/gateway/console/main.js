// The console: which page is shown, and how it is drawn. Each page is a function that gets the parts of the address and a signal that
// ends with it. Text from the cluster only ever becomes text, never markup.

import { cluster } from "./cluster.js";
import { gallery } from "./gallery.js";
import { inboxes } from "./inboxes.js";
import { doubt, isShutOut, landing, mayRead, maySend, rights } from "./keys.js";
import { el, pause, token } from "./parts.js";
import { followHealth } from "./pulse.js";
import { routes } from "./routes.js";
import { send } from "./send.js";
import { redeem, signIn, signOut } from "./sign-in.js";
import { guardUploads, maySignOut, stopUploads } from "./uploads.js";
import { viewer } from "./viewer.js";
import { decideOnceForEachGesture, sentence } from "./widgets.js";
import { workers } from "./workers.js";

const PAGES = [
  [/^$/, cluster],
  [/^inboxes$/, inboxes],
  [/^inboxes\/([^/]+)$/, gallery],
  [/^inboxes\/([^/]+)\/(\d+)$/, viewer],
  [/^inboxes\/([^/]+)\/workers$/, workers],
  [/^routes$/, routes],
  [/^send$/, send],
];
const AGAIN_MS = 3000;

let shown = new AbortController();

async function show(moved) {
  shown.abort();
  shown = new AbortController();
  const signal = shown.signal;
  const main = document.getElementById("page");
  main.setAttribute("aria-busy", "true");
  const draw = (...content) => {
    if (signal.aborted) return;
    main.removeAttribute("aria-busy");
    main.replaceChildren(...content.filter((part) => part !== undefined));
    document.title = `${main.querySelector("h1")?.textContent || "Console"} · Heliograph`;
    scrollTo(0, 0);
    // Whoever uses the keyboard continues on the new page.
    if (moved) main.focus({ preventScroll: true });
  };
  try {
    const allowed = await admit(draw);
    if (signal.aborted) return;
    const [address, query] = location.hash.replace(/^#\/?/, "").split("?");
    drawHeader(allowed, address);
    if (!allowed) return;
    const [pattern, page] = PAGES.find(([pattern]) => pattern.test(address)) ?? [/^$/, cluster];
    const parts = (address.match(pattern) ?? []).slice(1).map(decodeURIComponent);
    if (page !== cluster) followHealth(signal, () => (doubt(), show(true)));
    await page(parts, draw, signal, new URLSearchParams(query), allowed);
  } catch (error) {
    if (signal.aborted) return;
    draw(el("h1", {}, "This page cannot be shown"), el("p", { class: "bad" }, ...sentence(error.message)));
    if (isShutOut(error)) {
      doubt();
      return rights().catch(() => signal.aborted || show(true));
    }
    if (error.status < 500) return;
    await pause(AGAIN_MS, signal);
    if (!signal.aborted) show(false);
  }
}

/** What the user may do. If that is nothing, it draws the page for signing in. */
async function admit(draw) {
  const linked = /^#\/sign-in\/([0-9a-f]*)/.exec(location.hash)?.[1];
  try {
    if (linked !== undefined) {
      // A reload must not use the link again.
      history.replaceState(null, "", "#");
      await redeem(linked);
    }
    const allowed = await rights();
    if (!location.hash) history.replaceState(null, "", await landing(allowed));
    return allowed;
  } catch (error) {
    if (!isShutOut(error)) throw error;
    signIn(draw, token() || linked ? error.message : "", () => show(true));
  }
}

function drawHeader(allowed, address) {
  document.querySelector("nav").hidden = !allowed;
  document.getElementById("sign-out").hidden = !allowed?.has_keys;
  if (!allowed) return void (document.getElementById("pulse").hidden = true);
  document.getElementById("sign-out").replaceChildren("Sign out ", el("span", {}, allowed.name));
  document.getElementById("to-inboxes").hidden = !mayRead(allowed);
  document.getElementById("to-routes").hidden = !mayRead(allowed);
  document.getElementById("to-send").hidden = !maySend(allowed);
  for (const link of document.querySelectorAll("nav a")) {
    const own = link.getAttribute("href").replace(/^#\/?/, "");
    const isHere = own === "" ? address === "" : address.startsWith(own);
    isHere ? link.setAttribute("aria-current", "page") : link.removeAttribute("aria-current");
  }
}

/** The keys of sealed inboxes go with the token. */
function onSignedOut() {
  stopUploads();
  sessionStorage.clear();
  history.replaceState(null, "", "#");
  show(true);
}

// A gallery finds its place by itself.
history.scrollRestoration = "manual";
document.getElementById("sign-out").addEventListener("click", async () => {
  if (!await maySignOut()) return;
  shown.abort();
  await signOut();
  onSignedOut();
});
addEventListener("storage", ({ key, oldValue }) => key === "token" && (oldValue ? onSignedOut() : show(false)));
addEventListener("hashchange", () => show(true));
decideOnceForEachGesture();
guardUploads();
show(false);
