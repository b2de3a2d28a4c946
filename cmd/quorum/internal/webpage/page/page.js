"use strict";
(() => {
  const byID = id => document.getElementById(id);
  const maxLocks = 200; // further locks are reachable through the filter
  const opened = new Set();
  let snapshot, drawn = -1, updatedAt = Date.now();

  // make returns an element. Strings from the stores are inserted as text, never as HTML.
  function make(tag, className, ...content) {
    const e = document.createElement(tag);
    if (className) e.className = className;
    e.append(...content);
    return e;
  }
  const name = text => make("bdi", "", text);
  const capital = text => text.charAt(0).toUpperCase() + text.slice(1);

  // short formats a duration in nanoseconds with a single unit.
  function short(ns) {
    const s = Math.max(ns / 1e9, 0);
    if (s === 0) return "0 s";
    if (s < 1) return s * 1000 < 10 ? (s * 1000).toFixed(1) + " ms" : Math.round(s * 1000) + " ms";
    if (s < 120) return Math.floor(s) + " s";
    if (s < 7200) return Math.floor(s / 60) + " min";
    if (s < 172800) return Math.floor(s / 3600) + " h";
    return Math.floor(s / 86400) + " days";
  }
  const whole = ns => short(Math.round(ns / 1e9) * 1e9);
  const isSet = time => !time.startsWith("0001-");
  const clock = time => {
    const at = new Date(time), day = at.toDateString() === new Date().toDateString() ? "" : at.toLocaleDateString() + " ";
    return day + at.toLocaleTimeString([], { hour12: false });
  };

  function drawStores(s) {
    byID("stores").replaceChildren(...s.stores.map(store => {
      const status = store.state === "votes" ? "available" : "";
      const took = store.state === "silent" ? "" : short(store.took);
      const since = isSet(store.since) ? `since ${clock(store.since)}${store.text && ": "}` : "";
      return make("li", store.state, make("div", "name", name(store.name), make("span", "took", [status, took].filter(Boolean).join(" · "))),
        make("div", "text", since + store.text));
    }));
  }

  const voteLabels = {
    granted: "✓ granted", refused: "✕ rejected", none: "– no vote", silent: "✕ unavailable", other: "✕ mismatch", quarantined: "⏸ quarantined",
  };

  // picture draws one tile per store, with a frame around the granted votes.
  function picture(s, lock) {
    const tiles = want => s.stores.flatMap((store, i) => (lock.votes[i] === "granted") === want
      ? [make("div", "tile " + lock.votes[i], make("b", "", name(store.name)), make("span", "", voteLabels[lock.votes[i]]))] : []);
    const granted = tiles(true), others = tiles(false);
    const count = granted.length + (granted.length === 1 ? " vote" : " votes");
    const needed = s.need + " required";
    const all = make("div", "picture");
    all.append(make("div", lock.held ? "quorum" : "short",
      make("p", "", lock.held ? `Quorum: ${count}, ${needed}` : `No quorum: ${count}, ${needed}`), make("div", "tiles", ...granted)));
    if (others.length) all.append(make("div", "", make("p", "quiet", "Other stores"), make("div", "tiles", ...others)));
    return all;
  }

  const holderText = h => [name(h.label || "unlabeled holder"), h.shared ? " (shared)" : ""];

  function drawLock(s, lock) {
    const first = lock.holders[0], others = lock.holders.length - 1;
    const dots = make("span", "dots", ...lock.votes.map(v => make("i", "dot " + v)));
    dots.title = `${first.votes} of ${s.stores.length} votes`;
    const facts = make("span", "facts", ...holderText(first), others ? ` and ${others} more` : "",
      ` · held for ${whole(first.age)} · ${whole(first.left)} left`);
    const summary = make("summary", "", make("span", "name", name(lock.name)), dots, facts);
    if (lock.waiting) facts.append(" ", make("span", "waiting", `${lock.waiting} waiting, longest for ${whole(lock.waited)}`));
    if (lock.why) summary.append(make("span", "why", lock.why));
    const details = make("details", "", summary);
    const fill = () => details.append(make("div", "inside",
      make("ul", "holders", ...lock.holders.map(h => make("li", "", ...(others ? [...holderText(h), " · "] : []),
        make("span", "quiet", `token ${h.token} · held for ${whole(h.age)} · ${whole(h.left)} left unless renewed`)))),
      picture(s, lock)));
    if (opened.has(lock.name)) {
      details.open = true;
      fill();
    }
    details.addEventListener("toggle", () => {
      if (details.open === opened.has(lock.name)) return;
      if (details.open) {
        opened.add(lock.name);
        fill();
      } else {
        opened.delete(lock.name);
        details.lastChild.remove();
      }
    });
    const item = make("li", "", details);
    item.dataset.name = lock.name;
    return item;
  }

  function drawLocks(s) {
    const wanted = byID("find").value.trim().toLowerCase();
    const fits = l => (l.name + "\n" + l.holders.map(h => h.label).join("\n")).toLowerCase().includes(wanted);
    const found = (s.locks || []).filter(fits), list = byID("locks");
    const focused = list.contains(document.activeElement) && document.activeElement.closest("li[data-name]").dataset.name;
    byID("held").textContent = capital(s.held || "listing locks…");
    list.replaceChildren(...found.slice(0, maxLocks).map(l => drawLock(s, l)));
    if (focused) [...list.children].find(li => li.dataset.name === focused)?.querySelector("summary").focus({ preventScroll: true });
    const hidden = found.length - maxLocks;
    byID("more").textContent = hidden > 0 ? `${hidden} more locks are hidden. Use the filter to find them.`
      : wanted && !found.length ? "No locks match the filter." : "";
    byID("find").hidden = !(s.locks || []).length;
  }

  function drawRecent(s) {
    const all = (s.recent || []).map(c => make("li", c.bad ? "bad" : "", make("time", "", clock(c.at)), make("span", "text", name(c.text))));
    byID("recent").replaceChildren(...(all.length ? all : [make("li", "quiet", "No store failures, lost locks or forced takeovers.")]));
  }

  function draw(s) {
    if (!s.stores) return;
    document.body.className = !s.given ? "unavailable" : s.stores.some(store => store.state !== "votes") ? "degraded" : "available";
    document.title = (s.given ? "" : "✕ ") + "quorum: " + s.answer;
    const answer = capital(s.answer); // screen readers announce each change
    if (byID("answer").textContent !== answer) byID("answer").textContent = answer;
    byID("spare").textContent = capital(s.spare);
    drawStores(s);
    drawLocks(s);
    drawRecent(s);
  }

  async function poll() {
    try {
      const reply = await fetch("snapshot", { signal: AbortSignal.timeout(5000) });
      if (!reply.ok) throw new Error(reply.status);
      snapshot = await reply.json();
      updatedAt = Date.now();
      const copying = !getSelection().isCollapsed; // redrawing would clear the selection
      byID("stale").textContent = "Updates are paused while text is selected.";
      byID("stale").hidden = !copying;
      if (snapshot.number !== drawn && !copying) {
        draw(snapshot);
        drawn = snapshot.number;
      }
    } catch {
      byID("stale").textContent = `Cannot reach quorum ui. Check that it is still running. Last update: ${clock(updatedAt)}.`;
      byID("stale").hidden = false;
    }
    setTimeout(poll, 1000);
  }
  byID("find").addEventListener("input", () => snapshot && draw(snapshot));
  poll();
})();
