//! Recognizes data that came from another server and has not completed its first start here.
use super::COPIED;
use crate::postgres::DataDir;
use surus_pure::node::start::new_data::NewData;
use surus_pure::postgres::format::backup_label;
use surus_pure::problem::Problem;

impl DataDir<'_> {
    /// Returns how the data came here, or `None` if it is not new or belongs to an unfinished
    /// operation such as a bootstrap. This call blocks.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read.
    pub(crate) fn new_data(&self) -> Result<Option<NewData>, Problem> {
        if let Some(work) = self.unfinished()? {
            return Ok((work == COPIED).then_some(NewData::Copied));
        }
        let exists = |name: &str| self.files().exists(&self.data_dir.join(name));
        let label = self.files().read(&self.data_dir.join("backup_label"))?;
        let method = label.as_ref().and_then(|text| backup_label::parse(text).ok()?.method);
        if method.as_deref() == Some("pg_rewind") {
            return Ok(Some(NewData::Rewound));
        }
        let recovers = exists("recovery.signal")?;
        let is_standby = !recovers && exists("standby.signal")?;
        Ok((recovers || label.is_some()).then_some(NewData::Restored { is_standby }))
    }
}
