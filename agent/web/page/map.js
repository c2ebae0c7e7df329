// Lines, and a dot that travels along a cycle.

import { draw } from "./words.js";

const still = matchMedia("(prefers-reduced-motion: reduce)");

export function line([x1, y1], [x2, y2], attributes) {
  return draw("line", { x1, y1, x2, y2, ...attributes });
}

/** Lets a dot run along points. */
export function travel(layer, points) {
  const trail = draw("polyline", { points: points.map(point => point.join()).join(" "), class: "trail" });
  const runner = draw("circle", { r: 5, class: "runner", cx: points[0][0], cy: points[0][1] });
  layer.append(trail);
  if (!still.matches) layer.append(runner);
  const began = performance.now();
  const lasts = 900 * (points.length - 1);
  const step = now => {
    // A frame's time can lie before the call that asked for it.
    const done = Math.min(1, Math.max(0, now - began) / lasts) * (points.length - 1);
    const leg = Math.min(Math.floor(done), points.length - 2);
    const [from, to] = [points[leg], points[leg + 1]];
    runner.setAttribute("cx", from[0] + (to[0] - from[0]) * (done - leg));
    runner.setAttribute("cy", from[1] + (to[1] - from[1]) * (done - leg));
    if (now - began < lasts) requestAnimationFrame(step);
    else setTimeout(() => { trail.remove(); runner.remove(); }, 1200);
  };
  requestAnimationFrame(step);
}
