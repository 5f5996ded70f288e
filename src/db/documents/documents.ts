import type { Router } from "../router/router.ts";

export class Documents {
  readonly router: Router;

  constructor(router: Router) {
    this.router = router;
  }
}
