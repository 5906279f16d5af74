// Puts a chart with a cursor and zoom in the place of each plot that the server has drawn. Dragging zooms in, a double click out.
"use strict";
(() => {
  const LAST = 59, TOP = 14, FONT = "11px " + getComputedStyle(document.body).fontFamily;
  const STYLES = {in: ["--in", null], out: ["--out", "--out-fill"], age: ["--very-late", "--wash-red"], ink: ["--ink-2", "--well-2"]};
  const charts = new Map(); // by the element that holds them

  // A canvas cannot use a token, and only the browser knows which of its two values applies.
  const colours = new Map();
  function colour(token) {
    if (!colours.has(token)) {
      const probe = document.body.appendChild(document.createElement("i"));
      probe.style.color = `var(${token})`;
      colours.set(token, getComputedStyle(probe).color);
      probe.remove();
    }
    return colours.get(token);
  }

  const clock = (plot, minute) => minute >= LAST ? "now" : new Date(1000 * (plot.end - 60 * (LAST - minute))).toTimeString().slice(0, 5);
  const dataOf = plot => [Array.from({length: LAST + 1}, (_, i) => i), ...plot.series.map(s => s.values)].map(all => all.slice(plot.first));

  // The times and the mark are drawn here, since uPlot would centre the first and the last label beyond the edge.
  function annotate(u, plot) {
    const c = u.ctx, ratio = uPlot.pxRatio, {left, top, width, height} = u.bbox, {min, max} = u.scales.x;
    c.save();
    c.font = FONT.replace("11", 11 * ratio);
    c.textBaseline = "alphabetic";
    c.fillStyle = colour("--ink-3");
    for (let i = 0; plot.axis && i <= 4; i++) {
      c.textAlign = i === 0 ? "left" : i === 4 ? "right" : "center";
      c.fillText(clock(plot, Math.floor(min + (max - min) * i / 4)), left + width * i / 4, top + height + 16 * ratio);
    }
    if (plot.mark >= min && plot.mark <= max) {
      const x = Math.round(u.valToPos(plot.mark, "x", true)) + .5, right = x > left + width / 2;
      c.strokeStyle = colour("--ink-2");
      c.lineWidth = ratio;
      c.setLineDash([2 * ratio, 3 * ratio]);
      c.beginPath();
      c.moveTo(x, 0);
      c.lineTo(x, top + height);
      c.stroke();
      c.fillStyle = colour("--ink");
      c.textAlign = right ? "right" : "left";
      c.fillText(plot.markText, x + (right ? -6 : 6) * ratio, 9 * ratio);
    }
    c.restore();
  }

  function create(holder, plot) {
    const chart = {plot}, readout = document.createElement("span");
    const say = u => {
      const p = chart.plot, i = p.first + u.cursor.idx;
      readout.textContent = u.cursor.idx == null ? "" : [clock(p, i), ...p.series.map(s => `${s.name} ${s.values[i]?.toLocaleString("en") ?? "–"}${p.unit}`)].join("  ·  ");
    };
    chart.u = new uPlot({
      width: holder.parentElement.clientWidth,
      height: TOP + plot.height + (plot.axis ? 20 : 4),
      padding: [TOP, 0, plot.axis ? 20 : 4, 0],
      legend: {show: false},
      cursor: {y: false, sync: {key: "hour"}},
      scales: {x: {time: false}, y: {range: () => [0, chart.plot.grid.at(-1)]}},
      axes: [{show: false}, {
        size: 46, gap: 8, font: FONT, ticks: {show: false}, stroke: () => colour("--ink-3"), grid: {stroke: () => colour("--line"), width: 1},
        space: 1, splits: () => chart.plot.grid, values: () => chart.plot.labels,
      }],
      series: [{}, ...plot.series.map((_, i) => {
        const style = () => STYLES[chart.plot.series[i].style];
        return {
          width: 1.75, stroke: () => colour(style()[0]), fill: () => colour(style()[1] ?? "--gap"),
          paths: plot.steps ? uPlot.paths.stepped({align: 1}) : undefined,
          // A value without neighbours has no line.
          points: {show: false, size: 5, filter: u => u.data[i + 1].flatMap((y, x, all) => y != null && all[x - 1] == null && all[x + 1] == null ? [x] : [])},
        };
      })],
      hooks: {
        setCursor: [say],
        // The area of the second series has covered the line of the first.
        drawSeries: [(u, i) => {
          const line = i === 2 && u.series[1]._paths;
          if (!line?.stroke) return;
          u.ctx.save();
          u.ctx.beginPath();
          u.ctx.rect(u.bbox.left, 0, u.bbox.width, u.bbox.top + u.bbox.height + 2);
          u.ctx.clip();
          if (line.clip) u.ctx.clip(line.clip);
          u.ctx.strokeStyle = colour("--in");
          u.ctx.stroke(line.stroke);
          u.ctx.restore();
        }],
        draw: [u => annotate(u, chart.plot)],
      },
    }, dataOf(plot), holder);
    holder.append(readout);
    return chart;
  }

  function refresh() {
    for (const [holder, chart] of charts) {
      if (holder.isConnected) continue;
      chart.u.destroy();
      charts.delete(holder);
    }
    for (const element of document.querySelectorAll("[data-plot]")) {
      const holder = element.querySelector(".chart"), text = element.dataset.plot;
      if (!charts.has(holder)) charts.set(holder, Object.assign(create(holder, JSON.parse(text)), {text}));
      const chart = charts.get(holder), {u} = chart;
      if (chart.text !== text) {
        const zoomed = u.scales.x.min > chart.plot.first || u.scales.x.max < LAST;
        Object.assign(chart, {text, plot: JSON.parse(text)});
        u.setData(dataOf(chart.plot), !zoomed);
        if (zoomed) u.redraw(true, true);
      }
      if (u.width !== element.clientWidth) u.setSize({width: element.clientWidth, height: u.height});
    }
  }

  document.addEventListener("console:changed", refresh);
  addEventListener("resize", refresh);
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => {
    colours.clear();
    charts.forEach(chart => chart.u.redraw(true, true));
  });
  refresh();
})();
