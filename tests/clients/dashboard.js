// Does each task of the dashboard to its end, as an operator does, and checks the effect by MQTT or REST. Called by dashboard.sh.
//
// STEPS=REGEX selects steps. SCREENSHOTS=DIR keeps a picture of the end of each step. PICTURES=DIR and CLIENT=ID write the pictures of
// the documentation.
import { finish } from "./dashboard/browser.js";

// The steps about the cluster end a node, so they are last.
for (const topic of ["pages", "clients", "access", "messages", "rules", "sinks", "accounts", "node", "cluster"]) await import(`./dashboard/${topic}.js`);
await finish();
