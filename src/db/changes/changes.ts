import type { Router } from "../router/router.ts";

export class Changes {
  readonly router: Router;

  constructor(router: Router) {
    this.router = router;
  }
}
