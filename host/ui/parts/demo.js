// The button that kills or restarts a node. It appears only in the demo.

/** @import { ClusterNode } from "../core/cluster.js" */
import { LONG_TIMEOUT, path, send } from "../core/api.js";
import { nodeName } from "../core/format.js";
import { button } from "./controls.js";

/** @param {ClusterNode} member */
export function demoButton({ node, running }) {
  if (running === undefined) return null;
  const act = () => send("POST", path`/v1/demo/nodes/${node}/${running ? "kill" : "restart"}`, undefined, LONG_TIMEOUT);
  return button(`${running ? "Kill" : "Restart"} ${nodeName(node)}`, act, running ? "danger" : "primary");
}
