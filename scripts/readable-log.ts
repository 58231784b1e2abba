import { prettyFactory } from 'pino-pretty';

/** Formats a log line of the service for a terminal. */
export const readable = prettyFactory({
  colorize: true,
  customLevels: 'debug:20,info:30,warning:40,error:50,fatal:60',
  ignore: 'appname,origin',
  messageFormat: ({ msg, origin }) =>
    typeof origin === 'string'
      ? `Kask listens on ${origin}. Try it at ${origin}/docs. Ctrl-C stops it.`
      : String(msg),
  singleLine: true,
  translateTime: 'SYS:HH:MM:ss',
});
