/** Charts of this server's metrics. */

import { Chart } from '../chart';
import { type Point, type Scrape, useMetrics } from '../metrics';
import { bytes, duration } from '../text';
import { Busiest } from './busiest';
import { gauge, mean, requests, rounded, stage, took } from './series';

const SHOWN = 5;

/** The most frequent operations. */
function operations(scrapes: Scrape[]) {
  const newest = scrapes.at(-1)?.all.get('operation_requests_total') ?? [];
  const names = newest.toSorted((a, b) => b.value - a.value).map(({ labels }) => labels.operation ?? '');
  return names
    .slice(0, SHOWN)
    .map((operation) => ({ name: operation.replaceAll('_', ' '), points: requests(scrapes, { operation }) }));
}

export function Charts() {
  const scrapes = useMetrics();
  const now = scrapes.at(-1);
  const percentiles = (of: (part: number) => Point[]) => [
    { name: 'p50', points: of(0.5) },
    { name: 'p99', points: of(0.99) },
  ];
  return (
    <>
      <div class="title">
        <h1>Charts</h1>
        <p>This server, last 10 minutes</p>
      </div>
      <div class="charts">
        <Chart title="Requests per second" lines={[{ name: 'all', points: requests(scrapes) }]} show={rounded} />
        <Chart title="Requests per second by operation" lines={operations(scrapes)} show={rounded} />
        <Chart
          title="Read latency"
          lines={percentiles((part) => took(scrapes, 'read', part))}
          show={duration}
          about="Includes waiting for the same client's earlier writes."
        />
        <Chart
          title="Write latency"
          lines={percentiles((part) => took(scrapes, 'write', part))}
          show={duration}
          about="From receiving the request to sending the reply."
        />
        <Chart
          title="Log write latency"
          lines={percentiles((part) => stage(scrapes, 'disk', part))}
          show={duration}
          about="Appending to the transaction log, including fsync."
        />
        <Chart
          title="Commit latency"
          lines={percentiles((part) => stage(scrapes, 'quorum', part))}
          show={duration}
          about="From proposal to commit."
        />
        <Chart title="Mean fsync time" lines={[{ name: 'fsync', points: mean(scrapes, 'fsynctime') }]} show={duration} />
        <Chart
          title="Outstanding requests"
          lines={[{ name: 'outstanding', points: gauge(scrapes, 'outstanding_requests') }]}
          show={rounded}
        />
        <Chart
          title="Memory"
          lines={[{ name: 'resident', points: gauge(scrapes, 'process_resident_memory_bytes') }]}
          show={bytes}
        />
      </div>
      <Busiest samples={(metric) => now?.all.get(metric)} />
    </>
  );
}
