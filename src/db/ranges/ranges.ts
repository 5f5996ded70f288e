import type { Router } from "../router/router.ts";

export class Ranges {
  readonly router: Router;

  constructor(router: Router) {
    this.router = router;
  }
}
