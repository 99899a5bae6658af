import "./checksum.mjs";
import "./dispatchers.mjs";
import "./refusals.mjs";
import { describeScenarios } from "./scenarios.mjs";

// They mostly wait.
describeScenarios("scenarios", { fixture: "context", slow: false, concurrency: 3 });
