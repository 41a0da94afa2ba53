"""Checks that run-suite reports every kind of failure. Each run of the suite starts with this."""
import contextlib
import io
import runpy
import sys
import tempfile
import types
import unittest
from pathlib import Path

runner = types.SimpleNamespace(**runpy.run_path(str(Path(__file__).with_name('run-suite'))))

# Stands in for suite.Worker. A method does what its name says; its message is the process id.
WORKER = r'''
import os, sys, time
for line in sys.stdin:
    work, name, *methods = line.rstrip('\n').split('\t')
    print('output of', name, flush=True)
    with open(f'{work}/invocations.tsv', 'w', 1) as out:
        for method in methods:
            print('#start', f'{name}#{method}', sep='\t', file=out)
            if method == 'crash':
                sys.exit(3)
            if method == 'hang':
                time.sleep(600)
            verdict = 'failed' if method == 'fail' else 'passed'
            print(verdict, f'{name}#{method}', 0, method, os.getpid(), sep='\t', file=out)
    if 'leak' in methods:
        break
    open(f'{work}/done', 'w').close()
'''


def run(classes, share=True, timeout=300):
    """Returns the results and the output of each class."""
    with tempfile.TemporaryDirectory() as out, contextlib.redirect_stdout(io.StringIO()):
        options = types.SimpleNamespace(out=Path(out), share_jvms=share, class_timeout=timeout,
                                        prune=True)
        found = runner.run_classes(options, lambda _: [sys.executable, '-c', WORKER], classes,
                                   'logs', 1)
        return found, {it: Path(out, 'logs', it, 'stdout.txt').read_text() for it in classes}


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
        for line, second, left in [('C#ab why', 'passed', 1), ('C why', 'passed', 1),
                                   ('C#a why', 'failed', 1), ('C#a why', 'passed', 0)]:
            found = results(['a'], 'failed C#a')
            runner.retry(found, [line], lambda _, methods: results(methods, f'{second} C#a'))
            self.assertEqual(len(failed(found)), left)
            self.assertEqual('only on retry' in found['C#a'].message, left == 0)

    def test_each_flaky_method_is_in_the_suite_and_has_evidence(self):
        handed = (runner.HERE / 'handed.txt').read_text().split()
        for line in (runner.HERE / 'flaky.txt').read_text().splitlines():
            self.assertIn(line.split()[0], handed)
            self.assertRegex(line, r"^\S+#\S+ (Own runs|Kafka's records): \S")

    def test_classes_share_a_jvm_on_request_but_not_their_output(self):
        for share in [True, False]:
            found, output = run({'A': ['a'], 'B': ['a']}, share)
            self.assertEqual(found['A#a'].message == found['B#a'].message, share)
            self.assertEqual(output, {'A': 'output of A\n', 'B': 'output of B\n'})

    def test_class_after_a_failure_crash_or_leak_gets_a_new_jvm(self):
        for method, lost in [('fail', ['B#fail']), ('crash', ['B#crash', 'B#b']), ('leak', [])]:
            found, _ = run({'A': ['a'], 'B': ['a', method, 'b'], 'C': ['a']})
            self.assertCountEqual(failed(found), lost)
            self.assertNotEqual(found['B#a'].message, found['C#a'].message)

    def test_each_class_has_its_own_timeout(self):
        found, _ = run({'A': ['hang'], 'B': ['hang']}, timeout=0.1)
        for test in ['A#hang', 'B#hang']:
            self.assertIn('killed, timeout', found[test].message)

    def test_panic_and_ignored_signal_are_found(self):
        with tempfile.TemporaryDirectory() as work:
            Path(work, 'controllers').mkdir()
            Path(work, 'controllers/1.log').write_text('panicked at src/lib.rs')
            Path(work, 'stdout.txt').write_text('ignored SIGTERM')
            self.assertEqual(len(list(runner.process_faults(Path(work)))), 2)


if __name__ == '__main__':
    unittest.main()
