"""The selection of inputs below a directory. tests/table/inputs.py compares it with commands."""

import tempfile
import unittest
from pathlib import Path
from unittest import mock

from compute_node.inputs import InputFilter, list_files


class Inputs(unittest.TestCase):
    def test_an_unreadable_lost_and_found_gets_no_note(self) -> None:
        filter = InputFilter(False, None)
        # Root can read every directory.
        with tempfile.TemporaryDirectory() as top, mock.patch("os.access", return_value=False):
            for name in ["lost+found", "closed"]:
                Path(top, name).mkdir()
            self.assertEqual(list_files(top, None, filter), [])
        self.assertEqual(list(filter.left_out.values()), [{"closed"}])
