// Goes on with a search that has not filled its page, until it has, or until somebody stops it.
"use strict";
(() => {
  const PAGE = 25;
  const $ = (selector, root = document) => root.querySelector(selector);
  const rowsOf = root => [...root.querySelectorAll(".tasks tbody > tr")];

  // append adds the matches of a further page below those that are shown.
  function append(shown, next) {
    const body = $(".tasks tbody", shown);
    if (body) {
      // A page has checkboxes only if one of its tasks can be changed.
      for (const row of rowsOf(next)) {
        if (!$("th.ck", shown)) $(".ck", row)?.remove();
        else if (!$(".ck", row)) row.insertCell(0).className = "ck";
        body.append(row);
      }
    } else if ($("form", next)) {
      $(".pager", shown).before($("form", next));
    }
    $(".pager", shown).replaceChildren($(".pager .end", next));
    $("#found", shown).replaceWith($("#found", next));
    $("#found b", shown).textContent = `${rowsOf(shown).length} found.`;
    htmx.process(shown);
  }

  async function search() {
    const status = $("#searching"), stop = $("#searching button[hidden]"), shown = $("#matches");
    if (!stop) return;
    const stopped = new AbortController();
    stop.hidden = false;
    stop.addEventListener("click", () => stopped.abort());
    try {
      for (let more = status; more && shown.isConnected && rowsOf(shown).length < PAGE;) {
        $("progress", status).value = $("progress", more).value;
        $("span", status).textContent = $("span", more).textContent;
        const holder = document.createElement("template");
        holder.innerHTML = await (await fetch(more.dataset.next, {signal: stopped.signal})).text();
        append(shown, $("#matches", holder.content));
        more = $("#searching", holder.content);
      }
      status.remove();
    } catch {
      stop.replaceWith(stopped.signal.aborted ? "Stopped." : "The search has failed here.");
    }
  }

  document.addEventListener("console:changed", search);
  search();
})();
