// The thread of a child process. It takes the parent's orders even while a handler blocks the event loop.
import { Socket } from "node:net";
import type { MessagePort } from "node:worker_threads";
import type { SlotTable } from "../slot-table.js";
import type { ChildReport, Order } from "../messages.js";
import { pass } from "./host.js";
import { killGroup, onLines } from "../pipes.js";

const ORDERS_FD = 3;
const MEMORY_INTERVAL = 100;

export function relay(slotTable: SlotTable, port: MessagePort): void {
  const parent = new Socket({ fd: ORDERS_FD });
  const tell = (report: ChildReport): boolean => parent.write(JSON.stringify(report) + "\n");
  onLines(parent, (message) => {
    const order = message as Order;
    if (order.type !== "recall") pass(order, slotTable, port);
    else if (slotTable.recall(order.slot)) tell({ recalled: order.token });
  });
  // Nobody renews the leases any more, so nothing here may go on.
  parent.on("close", () => killGroup(process.pid));
  const reportMemory = (): boolean => tell({ memory: process.memoryUsage.rss() });
  reportMemory();
  setInterval(reportMemory, MEMORY_INTERVAL);
}
