"""The first argument of each job. The driver is a module, so that the snapshot has it compiled."""

import node_driver

node_driver.main()
