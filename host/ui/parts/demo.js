// The switch with which the demo, and nothing else, kills and restarts a node.

/** @import { ClusterNode } from "../core/cluster.js" */
import { LONG, path, send } from "../core/api.js";
import { nodeName } from "../core/format.js";
import { button } from "./controls.js";

/** @param {ClusterNode} member */
export function demoSwitch({ node, running }) {
  if (running === undefined) return null;
  const act = () => send("POST", path`/v1/demo/nodes/${node}/${running ? "kill" : "restart"}`, undefined, LONG);
  return button(`${running ? "Kill" : "Restart"} ${nodeName(node)}`, act, running ? "danger" : "primary");
}
