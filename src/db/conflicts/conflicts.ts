import type { Router } from "../router/router.ts";

export class Conflicts {
  readonly router: Router;

  constructor(router: Router) {
    this.router = router;
  }
}
