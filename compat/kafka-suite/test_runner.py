"""Checks that run-suite reports every kind of failure. Each run of the suite starts with this."""
import runpy
import tempfile
import types
import unittest
from pathlib import Path

runner = types.SimpleNamespace(**runpy.run_path(str(Path(__file__).with_name('run-suite'))))


def results(methods, *invocations):
    lines = [it.replace(' ', '\t') + '\t1.0\tname\tmessage' for it in invocations]
    return runner.verdicts('C', methods, lines, 'exit code 0')


def failed(found):
    return [test for test, it in found.items() if it.verdict == 'failed']


class Runner(unittest.TestCase):
    def test_method_passes_only_if_no_invocation_fails(self):
        self.assertEqual(failed(results(['a'], 'skipped C#a', '#start C#a', 'passed C#a')), [])
        self.assertEqual(failed(results(['a'], 'failed C#a', 'passed C#a')), ['C#a'])

    def test_listed_method_fails_if_skipped_missing_or_unfinished(self):
        found = results(['a', 'b', 'c'], 'skipped C#a', 'passed C#c', '#start C#c')
        self.assertCountEqual(failed(found), ['C#a', 'C#b', 'C#c'])

    def test_whole_class_fails_if_no_method_runs(self):
        self.assertEqual(failed(results([])), ['C'])
        self.assertEqual(failed(results([], 'skipped C#a')), ['C'])
        self.assertEqual(failed(results([], 'skipped C#a', 'passed C#b')), [])

    def test_retry_is_limited_and_reported(self):
        for limit, second, left in [(0, 'passed', 1), (1, 'failed', 1), (1, 'passed', 0)]:
            found = results(['a'], 'failed C#a')
            runner.retry(found, limit, lambda _, methods: results(methods, f'{second} C#a'))
            self.assertEqual(len(failed(found)), left)
            self.assertEqual('only on retry' in found['C#a'].message, left == 0)

    def test_panic_and_ignored_signal_are_found(self):
        with tempfile.TemporaryDirectory() as work:
            Path(work, 'controllers').mkdir()
            Path(work, 'controllers/1.log').write_text('panicked at src/lib.rs')
            Path(work, 'stdout.txt').write_text('ignored SIGTERM')
            self.assertEqual(len(list(runner.process_faults(Path(work)))), 2)


if __name__ == '__main__':
    unittest.main()
