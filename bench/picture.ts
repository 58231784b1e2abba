import { type EChartsOption, init, type LineSeriesOption } from 'echarts';
import type { Timeline } from './report.js';

const SIZE = { width: 830, height: 310 };
/** The picture has no background, so each colour has to be readable on a white and on a black page. */
const COLORS = { kask: '#2f81f7', go: '#d9730d', text: '#757e89', shade: 'rgba(128, 128, 128, 0.16)' };
const TEXT = { color: COLORS.text, fontFamily: 'sans-serif', fontSize: 13 };

/** Returns an SVG document with a chart for each timeline, side by side. */
export function drawTimelines(timelines: Timeline[]): string {
  const chart = init(null, null, { renderer: 'svg', ssr: true, ...SIZE });
  chart.setOption(layOut(timelines));
  const svg = chart.renderToSVGString();
  chart.dispose();
  return `${svg}\n`;
}

function layOut(timelines: Timeline[]): EChartsOption {
  const width = SIZE.width / timelines.length;
  return {
    animation: false,
    legend: { bottom: 0, itemGap: 30, textStyle: TEXT, itemStyle: { opacity: 0 } },
    title: timelines.map(({ title }, i) => ({
      text: title,
      subtext: 'Requests served a second',
      left: i * width,
      top: 0,
      textStyle: { ...TEXT, fontSize: 15 },
      subtextStyle: TEXT,
    })),
    grid: timelines.map((_, i) => ({ left: i * width + 40, width: width - 70, top: 62, bottom: 58 })),
    xAxis: timelines.map(({ sent }, gridIndex) => ({
      gridIndex,
      max: sent.at(-1)![0],
      axisLabel: { ...TEXT, formatter: '{value} s' },
      axisLine: { lineStyle: { color: COLORS.text } },
      splitLine: { show: false },
    })),
    yAxis: timelines.map((_, gridIndex) => ({
      gridIndex,
      axisLabel: TEXT,
      axisLine: { show: false },
      axisTick: { show: false },
      splitLine: { lineStyle: { color: COLORS.shade } },
    })),
    series: timelines.flatMap(createSeries),
  };
}

function createSeries({ sent, served: [kask, go], trouble }: Timeline, axis: number): LineSeriesOption[] {
  const line = { type: 'line', symbol: 'none', xAxisIndex: axis, yAxisIndex: axis } as const;
  return [
    { ...line, name: 'Kask', data: kask, color: COLORS.kask, lineStyle: { width: 3 }, z: 4 },
    { ...line, name: 'Go reference', data: go, color: COLORS.go },
    {
      ...line,
      name: 'Requests sent',
      data: sent,
      step: 'end',
      color: COLORS.text,
      lineStyle: { type: 'dashed', width: 1 },
      markArea: {
        itemStyle: { color: COLORS.shade },
        data: [[{ xAxis: trouble.from }, { xAxis: trouble.to }]],
      },
    },
  ];
}
