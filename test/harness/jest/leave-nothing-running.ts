import { KaskProcess } from '../service/kask.js';

afterAll(() => KaskProcess.killAll());
