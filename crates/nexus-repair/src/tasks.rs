//! Rebuilds the indexes and counters of work queues from the tasks that remain.

use nexus_fs::TaskRow;
use nexus_kernel::{Op, Result};
use nexus_tree::keys;

use crate::FindingKind::{Lost, Uncertain};
use crate::scratch::prefix;
use crate::work::Work;

impl Work<'_> {
    pub(crate) fn mend_tasks(&self) -> Result<()> {
        let all = prefix(keys::TASKS);
        if !self.doubts_any(&all) || self.rows.first(&all)?.is_none() {
            return Ok(());
        }
        self.report(Uncertain, None, "tasks that were completed may run again; check the work queues before starting their workers")?;
        self.rows
            .each(all.clone(), |row| match TaskRow::of(&row.key) {
                TaskRow::Derived => self.rows.remove(&row.key),
                TaskRow::Record(other) | TaskRow::Payload(other) if !self.rows.has(&other)? => {
                    self.report(Lost, None, &format!("the task in {}", row.text_from(1)))?;
                    self.rows.remove(&row.key)
                }
                _ => Ok(()),
            })?;
        self.rows.each(all, |row| {
            for op in TaskRow::rebuild(&row.key, row.bytes)? {
                match op {
                    Op::Put(key, value) => self.rows.put_if_absent(&key, &value, row.revision)?,
                    Op::Add(key, amount) => {
                        let sum = self.number(&key)?;
                        self.rows.put(
                            &key,
                            &(sum.cast_signed() + amount).to_be_bytes(),
                            row.revision,
                        )?;
                    }
                    _ => unreachable!("adding a task only writes rows and counts them"),
                }
            }
            Ok(())
        })
    }
}
