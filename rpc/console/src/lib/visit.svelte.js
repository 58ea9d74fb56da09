// What the page knows about its own node and its user.

const key = "tenantry-token";

class Visit {
  token = $state(sessionStorage.getItem(key) ?? "");
  /** "missing" or "refused": the page asks for a token. */
  asks = $state("");
  /** Time in ms since which this node does not answer, or 0. */
  lostSince = $state(0);
  /** The cluster is the demo, which can change a cost. */
  demo = $state(false);
  /** The next view of a tenant changes a cost at once. */
  wantsChange = false;

  /** use keeps a token until the tab is closed. Without one, it forgets the last. */
  use(token) {
    this.token = token;
    this.asks = "";
    if (token) sessionStorage.setItem(key, token);
    else sessionStorage.removeItem(key);
  }

  refused() {
    this.asks = this.token ? "refused" : "missing";
  }

  lost() {
    this.lostSince ||= Date.now();
  }

  answered(res) {
    this.lostSince = 0;
    if (res.headers.has("Tenantry-Demo")) this.demo = true;
  }
}

export const visit = new Visit();
