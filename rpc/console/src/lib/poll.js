import { untrack } from "svelte";

/**
 * poll calls load now and after each interval, until the returned function is called. A hidden page
 * asks nothing, so that open tabs cost nothing. Interval may be a function.
 *
 * The calls follow the clock. All pages ask together: the node wakes up once, and shares answers.
 */
export function poll(load, interval) {
  let timer, stopped, running;
  const run = async () => {
    clearTimeout(timer);
    if (stopped || running || document.hidden) return;
    running = true;
    try {
      await untrack(load); // or each answer would restart the effect that polls
    } catch {
      // The view shows it. The next call tries again.
    }
    running = false;
    const period = typeof interval === "function" ? interval() : interval;
    const early = 20; // ms by which a timer may fire before the clock gets there
    const passed = ((Date.now() + early) % period) - early;
    if (!stopped) timer = setTimeout(run, period - passed);
  };
  document.addEventListener("visibilitychange", run);
  run();
  return () => {
    stopped = true;
    clearTimeout(timer);
    document.removeEventListener("visibilitychange", run);
  };
}

/** follow reads a stream while the page is visible, and opens it again after it ends. */
export function follow(open, handle, ended) {
  let abort;
  const start = async () => {
    if (document.hidden || abort) return;
    const own = (abort = new AbortController());
    let retry = true;
    try {
      for await (const message of open(own.signal)) handle(message);
    } catch (error) {
      retry = error.code !== "unimplemented" && error.code !== "permission_denied";
    }
    if (abort !== own) return;
    abort = undefined;
    ended?.();
    if (retry) timer = setTimeout(start, 1000);
  };
  let timer;
  const stop = () => {
    clearTimeout(timer);
    const own = abort;
    abort = undefined;
    own?.abort();
  };
  const change = () => (document.hidden ? stop() : start());
  document.addEventListener("visibilitychange", change);
  start();
  return () => {
    document.removeEventListener("visibilitychange", change);
    stop();
  };
}
