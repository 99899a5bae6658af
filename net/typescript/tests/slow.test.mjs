// These need an idle machine, or further programs.

import { describeScenarios } from "./scenarios.mjs";

// Fetching ahead depends on speed, so nothing runs beside it.
describeScenarios("slow scenarios", { fixture: "context", slow: true, concurrency: 1 });
describeScenarios("other clusters and host names", { fixture: "stage", slow: true, concurrency: 6 });
