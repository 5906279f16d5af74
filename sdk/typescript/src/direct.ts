// Requests that are written straight to a socket. For a lone add, node:http takes nearly half of the client's CPU.
import type * as net from "node:net";
import type { Request, Response } from "./platform.js";

const MAX_IDLE = 16;
const MAX_ANSWER = 1 << 16;

interface Line {
  socket: net.Socket;
  settle?: ((answer: Response | Error) => void) | undefined;
}

/**
 * The connections to one address without TLS. It reads only short answers that state their length. After any other it
 * is no longer `usable`, and the request fails, so that must be safe to repeat.
 */
export class Direct {
  usable = true;
  readonly #module: typeof net;
  readonly #origin: URL;
  #idle: Line[] = [];

  constructor(module: typeof net, origin: URL) {
    this.#module = module;
    this.#origin = origin;
  }

  send(path: string, { method, headers, body = "", limit }: Request): Promise<Response> {
    return new Promise((resolve, reject) => {
      const line = this.#idle.pop() ?? this.#connect();
      const timer = setTimeout(() => line.socket.destroy(new Error("it has not answered in time")), limit);
      line.socket.ref();
      line.settle = (answer) => {
        clearTimeout(timer);
        line.socket.unref();
        line.settle = undefined;
        if ("status" in answer) resolve(answer);
        else reject(answer);
      };
      let head = `${method} ${path} HTTP/1.1\r\nhost: ${this.#origin.host}\r\ncontent-length: ${Buffer.byteLength(body)}\r\n`;
      for (const name in headers) head += `${name}: ${headers[name]}\r\n`;
      line.socket.write(`${head}\r\n${body}`);
    });
  }

  #connect(): Line {
    const { hostname, port } = this.#origin;
    const socket = this.#module.connect({
      host: hostname.replace(/[[\]]/g, ""),
      port: Number(port || 80),
      noDelay: true,
      keepAlive: true,
      keepAliveInitialDelay: 1000,
    });
    const line: Line = { socket };
    let received: Buffer | undefined;
    const close = (error = new Error("the connection was closed")): void => {
      socket.destroy();
      this.#idle = this.#idle.filter((other) => other !== line);
      line.settle?.(error);
    };
    socket
      .on("error", close)
      .on("end", close)
      .on("data", (chunk: Buffer) => {
        if (!line.settle) return close();
        received = received ? Buffer.concat([received, chunk]) : chunk;
        const start = received.indexOf("\r\n\r\n") + 4;
        if (start < 4 && received.length < MAX_ANSWER) return;
        const head = received.toString("latin1", 0, start);
        const end = start + Number(/\ncontent-length: *(\d+)\r/i.exec(head)?.[1]);
        if (!(end < MAX_ANSWER) || received.length > end || /\ntransfer-encoding:/i.test(head)) {
          this.usable = false;
          return close();
        }
        if (received.length < end) return;
        line.settle({
          status: Number(head.slice(9, 12)),
          text: received.toString("utf8", start),
          retryAfter: /\nretry-after: *(.*)/i.exec(head)?.[1],
        });
        received = undefined;
        if (this.#idle.push(line) > MAX_IDLE || /^HTTP\/1\.0|\nconnection: *close/i.test(head)) close();
      });
    return line;
  }
}
