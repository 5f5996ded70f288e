import type { Router } from "../router/router.ts";

export class Records {
  readonly router: Router;

  constructor(router: Router) {
    this.router = router;
  }
}
