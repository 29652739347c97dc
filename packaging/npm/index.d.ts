/// <reference lib="esnext.disposable" />

/** The path of the program `quorate`. */
export const program: string;

/** Starts nodes on free ports with temporary data, and waits until all serve clients. */
export function startCluster(options?: ClusterOptions): Promise<Cluster>;

export interface ClusterOptions {
  /** The number of nodes in each shard. Default: 3. */
  nodes?: number;
  /** Default: 1. With more, clients need cluster mode. */
  shards?: number;
  /** Opens a port for the etcd API on each node. */
  etcd?: boolean;
  /** Uses TLS with new certificates. */
  tls?: boolean;
  /** Settings of `quorate serve`, such as `{ maxmemory: "10m" }`. */
  settings?: Record<string, string | number | boolean | undefined>;
}

/** A cluster ends with `stop`, the block of an `await using`, or this process. */
export interface Cluster extends AsyncDisposable {
  readonly nodes: readonly ClusterNode[];
  /** The URL of the first node. It begins as a follower, unless it is alone. */
  readonly url: string;
  /** With `tls`, the certificate that clients must trust. */
  readonly caFile: string | null;
  /** Waits until all running nodes of the shard (default: 1) follow one of them, and returns that node. */
  leader(shard?: number): Promise<ClusterNode>;
  /** Ends the nodes, and removes their data. */
  stop(): Promise<void>;
}

/** One process of a cluster. Its addresses stay the same when it restarts. */
export interface ClusterNode {
  readonly id: number;
  readonly shard: number;
  readonly host: string;
  readonly port: number;
  readonly url: string;
  /** For clients in Sentinel mode or cluster mode. */
  readonly discoveryPort: number;
  readonly etcdUrl: string | null;
  readonly httpUrl: string;
  readonly logFile: string;
  /** Ends the process with SIGKILL. */
  kill(): Promise<void>;
  /** Stops the process with SIGSTOP: its connections stay open, but get no replies. */
  freeze(): Promise<void>;
  /** Continues after `freeze`. If a majority runs, waits until the node serves clients. */
  resume(): Promise<void>;
  /** Shuts the node down if it runs, starts it with its data, and waits like `resume`. */
  restart(): Promise<void>;
}
