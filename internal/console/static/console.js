// What scripts add to the console: live numbers, questions in a dialog, keys, and copying. Every page can be read and used without them.
"use strict";
(() => {
  const $ = (selector, root = document) => root.querySelector(selector);
  const $$ = (selector, root = document) => [...root.querySelectorAll(selector)];
  const html = document.documentElement;
  html.classList.add("js");

  // ----- Live numbers -----

  let source, timer, failures = 0, freshAt = new Date();
  const deferred = new Map(); // fragments that would move rows under the pointer or the focus, by id

  function status(text, off) {
    const live = $("#live"), since = $("#since");
    if (!live) return;
    if (live.textContent !== text) live.textContent = text;
    live.classList.toggle("off", off);
    since.hidden = !off;
    since.textContent = "Numbers from " + freshAt.toLocaleTimeString("en-GB");
  }

  function disconnect() {
    clearTimeout(timer);
    source?.close();
    deferred.clear();
  }

  function connect() {
    disconnect();
    const address = $("main")?.dataset.stream;
    if (!address || document.hidden) return;
    source = new EventSource(address);
    source.onopen = () => status("Live", false);
    source.onmessage = event => {
      const holder = document.createElement("template");
      holder.innerHTML = event.data;
      if (holder.content.firstElementChild) update(holder.content.firstElementChild);
    };
    source.addEventListener("fresh", () => {
      failures = 0;
      freshAt = new Date();
      [...deferred.values()].forEach(update);
      status("Live", false);
      showLamp();
    });
    source.addEventListener("stale", () => status("Unreachable", true));
    source.addEventListener("reload", () => {
      disconnect();
      // What somebody is typing into a question must not be lost.
      const question = $("#question[open]");
      if (!question) return location.reload();
      status("Out of date", true);
      question.addEventListener("close", () => location.reload());
    });
    source.onerror = () => {
      disconnect();
      const seconds = Math.min(2 ** ++failures, 30);
      status(`Tries again in ${seconds} s`, true);
      timer = setTimeout(connect, 1000 * seconds);
    };
  }

  const rowNames = element => $$("tbody > tr, .grp", element).map(row => $("[name=see]", row)?.value ?? ($(".acts a", row) ?? $("th a", row) ?? $("a", row))?.getAttribute("href")).join("\n");

  function update(next) {
    const old = document.getElementById(next.id);
    if (!old) return;
    deferred.delete(next.id);
    // Rows that are added at the end move no others.
    if ($(":is(tbody > tr, .grp):is(:hover, :focus-within)", old) && !(rowNames(next) + "\n").startsWith(rowNames(old) + "\n")) {
      deferred.set(next.id, next);
      return;
    }
    // What grows or shrinks above the row that is in use is made up for by scrolling.
    const row = $("main :is(tbody > tr, .grp):is(:hover, :focus-within)"), top = row?.getBoundingClientRect().top;
    morph(old, next);
    if (row?.isConnected) scrollBy(0, row.getBoundingClientRect().top - top);
    htmx.process(old);
    document.dispatchEvent(new Event("console:changed"));
  }

  // morph changes only what differs, so that the focus, selected text and open details stay.
  function morph(old, next) {
    // htmx remembers where a link or a form leads, a checkbox whether it is ticked, and a button that it has the focus, so these must not get another meaning.
    const other = name => old.getAttribute(name) !== next.getAttribute(name);
    if (old.nodeName !== next.nodeName || old instanceof HTMLElement && (other("href") || other("action") || ["checkbox", "submit"].includes(old.type) && other("value"))) {
      old.replaceWith(next);
    } else if (!(old instanceof Element)) {
      if (old.data !== next.data) old.data = next.data;
    } else {
      for (const name of new Set([...old.getAttributeNames(), ...next.getAttributeNames()])) {
        if (name === "open" || name === "tabindex" || !other(name)) continue;
        if (next.hasAttribute(name)) old.setAttribute(name, next.getAttribute(name));
        else old.removeAttribute(name);
      }
      if (old.hasAttribute("data-keep")) return;
      const olds = [...old.childNodes], nexts = [...next.childNodes];
      nexts.forEach((child, i) => olds[i] ? morph(olds[i], child) : old.append(child));
      olds.slice(nexts.length).forEach(child => child.remove());
    }
  }

  function showLamp() {
    const icon = $("#lamp")?.dataset.icon, link = $("link[rel=icon]");
    if (icon && link.getAttribute("href") !== icon) link.href = icon;
    if (icon) document.title = $("#lamp").dataset.title;
  }

  // ----- Pages -----

  function begin() {
    freshAt = new Date();
    failures = 0;
    if ($("#use-keys")) $("#use-keys").checked = !html.classList.contains("no-keys");
    showLamp();
    countTicked();
    // On a narrow screen the tabs scroll sideways, and the current one may be beyond the edge.
    const tabs = $("#tabs"), current = $("#tabs [aria-current]")?.getBoundingClientRect();
    if (current) tabs.scrollLeft += current.left - (tabs.clientWidth - current.width) / 2;
    connect();
    document.dispatchEvent(new Event("console:changed"));
  }

  // The server writes all times, so it has to know the zone. Only a page that can safely be asked for again is.
  const zone = "switchyard-zone=" + -new Date().getTimezoneOffset();
  if (!document.cookie.split("; ").includes(zone)) {
    document.cookie = zone + "; path=/console/; max-age=31536000; samesite=strict";
    const wrong = $("main")?.dataset.zone !== "+0000" || new Date().getTimezoneOffset() !== 0;
    if (wrong && $("main")?.dataset.stream && document.cookie.includes(zone)) location.reload();
  }

  document.addEventListener("visibilitychange", connect);
  document.addEventListener("htmx:afterSettle", event => {
    if (event.target !== document.body) return;
    begin();
    const heading = $("h1");
    heading?.setAttribute("tabindex", "-1");
    if (!$("[autofocus]")) heading?.focus({preventScroll: true});
  });
  document.addEventListener("htmx:sendError", () => status("The server is not responding", true));
  // A second click must not make a change twice.
  document.addEventListener("htmx:beforeRequest", event => {
    if (event.detail.requestConfig.verb !== "post") return;
    const buttons = $$("button:enabled", event.target);
    buttons.forEach(button => button.disabled = true);
    event.detail.xhr.addEventListener("loadend", () => buttons.forEach(button => button.disabled = false));
  });

  document.addEventListener("click", event => {
    $$("details.menu[open]").forEach(menu => menu.open = menu.contains(event.target));
    const button = event.target.closest("[data-copy], [data-open]");
    if (button?.dataset.open) document.getElementById(button.dataset.open).showModal();
    else if (button) {
      navigator.clipboard?.writeText(button.dataset.copy).then(() => {
        const icon = $("use", button);
        icon?.setAttribute("href", "#i-check");
        setTimeout(() => icon?.setAttribute("href", "#i-copy"), 1500);
      });
    }
  });

  function countTicked() {
    const label = $("[data-ticked]"), n = $$("input[name=task]:checked").length;
    if (label) label.textContent = n === 0 ? "the tasks you select" : n === 1 ? "the selected task" : `the ${n} selected tasks`;
  }
  document.addEventListener("change", countTicked);

  // ----- Questions -----

  // The server answers with a whole page, as it does without scripts. If that is a question, only the question is shown,
  // above the page that has led to it. A form that is sent back with a problem arrives in the same way.
  document.addEventListener("htmx:beforeSwap", event => {
    const dialog = $("#question"), answer = event.detail.serverResponse;
    if (!dialog || $("main > [data-question]") || !answer.includes("data-question")) return;
    const holder = document.createElement("template");
    holder.innerHTML = answer;
    const question = $("main > [data-question]", holder.content);
    if (!question) return;
    event.detail.shouldSwap = event.detail.isError = false;

    const heading = Object.assign(document.createElement("h2"), {id: "question-title", tabIndex: -1});
    heading.append(...$("h1", question).childNodes);
    $("h1", question).replaceWith(heading);
    const cancel = Object.assign(document.createElement("button"), {type: "button", className: "btn", textContent: $("[data-back]", question).textContent});
    cancel.addEventListener("click", () => dialog.close());
    $("[data-back]", question).replaceWith(cancel);

    // The focus returns to where it was, which must still be visible then.
    for (const menu of $$("details.menu[open]")) {
      $("summary", menu).focus();
      menu.open = false;
    }
    dialog.replaceChildren(question);
    htmx.process(dialog);
    if (!dialog.open) dialog.showModal();
    // The button never gets the focus, or a second Enter would answer a question that nobody has read.
    ($("input:not([type=hidden], [type=checkbox]), select, textarea", dialog) ?? heading).focus();
    dialog.scrollTop = 0;
  });

  // ----- Keys -----

  html.classList.toggle("no-keys", document.cookie.includes("switchyard-keys=off"));
  document.addEventListener("change", event => {
    if (event.target.id !== "use-keys") return;
    document.cookie = `switchyard-keys=${event.target.checked ? "on" : "off"}; path=/console/; max-age=31536000; samesite=strict`;
    html.classList.toggle("no-keys", !event.target.checked);
  });

  // A row is chosen by giving its link the focus, so Enter opens it and screen readers follow.
  function step(by) {
    const links = $$("main :is(tbody > tr, .grp)").map(row => $("th a", row) ?? $("a, summary", row)).filter(link => link?.offsetParent);
    const at = links.findIndex(link => link.closest("tr, .grp").contains(document.activeElement));
    links[at < 0 ? 0 : at + by]?.focus();
  }

  let goAt = -Infinity;
  document.addEventListener("keydown", event => {
    if (event.key === "Escape") $$("details.menu[open]").forEach(menu => menu.open = false);
    const typing = event.target.closest("input:not([type=checkbox]), textarea, select, dialog");
    if (typing || event.ctrlKey || event.metaKey || event.altKey || html.classList.contains("no-keys")) return;
    const going = event.timeStamp - goAt < 2000;
    goAt = -Infinity;
    if (going) $$("#tabs a").find(tab => tab.dataset.key === event.key)?.click();
    else if (event.key === "g") goAt = event.timeStamp;
    else if (event.key === "/") $(".find input[type=search]")?.focus();
    else if (event.key === "?") $("#keys")?.showModal();
    else if (event.key === "j" || event.key === "k") step(event.key === "j" ? 1 : -1);
    else if (event.key === "x") document.activeElement.closest("tr")?.querySelector("input[type=checkbox]")?.click();
    else return;
    event.preventDefault();
  });

  begin();
})();
